// Package renew tells a sink when to give up its connections. A balancer pins a connection to one server,
// and a name is resolved only for a new connection. So a retry on the same connection may change nothing.
package renew

import (
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/sinks"
)

const (
	// streakCalls is how many calls fail in a row before all connections are renewed.
	streakCalls = 3
	// streakPause is the least time between two renewals, which cost the server a handshake each.
	streakPause = time.Second
)

// Streak counts the calls of a sink that fail in a row. It is safe for concurrent use.
type Streak struct {
	// ChangesAddress says that a renewal also moves on to the server's next address. So it helps too if no connection
	// comes about. And a timeout counts twice, because each takes long.
	ChangesAddress bool

	mu       sync.Mutex
	running  int
	failures int
	renewed  time.Time
}

// Begin notes the start of a call. If renew is due, it calls that first, while no other call can begin.
// Renewing must leave the calls in flight alone.
func (s *Streak) Begin(renew func()) { s.begin(renew, false) }

// BeginAlone is like Begin for a renew that would interrupt other calls. It is put off until there are none,
// which is soon: after repeated failures, a drain makes one call at a time.
func (s *Streak) BeginAlone(renew func()) { s.begin(renew, true) }

func (s *Streak) begin(renew func(), alone bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	due := s.failures >= streakCalls && time.Since(s.renewed) >= streakPause
	inTheWay := alone && s.running > 0
	if due && !inTheWay {
		s.failures = 0
		s.renewed = time.Now()
		renew()
	}
	s.running++
}

// End notes the outcomes of a call, and returns them.
func (s *Streak) End(out []sinks.Outcome) []sinks.Outcome {
	delivered, failed, timedOut := false, false, false
	for i := range out {
		o := &out[i]
		delivered = delivered || o.Verdict == sinks.Delivered
		unreachable := o.Unsent && o.Verdict == sinks.Retry // so there is no connection to renew
		renewalMayHelp := !unreachable || s.ChangesAddress
		if !o.Isolated && renewalMayHelp {
			failed = true
		}
		timedOut = timedOut || o.TimedOut
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running--
	switch {
	case delivered:
		s.failures = 0
	case timedOut && s.ChangesAddress:
		s.failures += 2
	case failed:
		s.failures++
	}
	return out
}

const (
	// A connection is sick after two errors in a row, or six refusals, which are more often meant for all
	// connections alike.
	sickScore    = 6
	errorScore   = 3
	refusalScore = 1
	// mostScores bounds the memory for connections that were closed by someone else.
	mostScores = 4096
)

// Pool finds the sick ones among HTTP/1 connections, while the others work and so end each Streak. It is
// safe for concurrent use.
type Pool struct {
	any    atomic.Bool // scores is not empty
	mu     sync.Mutex
	scores map[net.Conn]int
}

// Answered notes a response on c.
func (p *Pool) Answered(c net.Conn, resp *http.Response) {
	score := 0
	switch code := resp.StatusCode; {
	case resp.ProtoMajor != 1: // other requests share the connection
	case code/100 == 4, code == http.StatusServiceUnavailable:
		score = refusalScore
	case code/100 == 5:
		score = errorScore
	}
	if score == 0 && !p.any.Load() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.scores == nil || len(p.scores) >= mostScores {
		p.scores = map[net.Conn]int{}
	}
	if score == 0 {
		delete(p.scores, c)
	} else {
		p.scores[c] += score
	}
	p.any.Store(len(p.scores) > 0)
}

// Got closes c if it is sick. The caller's request has just been given c, so no other is using it. net/http
// then finds that it could write nothing, and takes another connection.
func (p *Pool) Got(c net.Conn) {
	if !p.any.Load() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.scores[c] >= sickScore {
		delete(p.scores, c)
		_ = c.Close() // it is being discarded
	}
}
