package quictransport

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	quic "github.com/quic-go/quic-go"

	"github.com/weir-agent/weir/weida/transport"
)

// silencePeriod is the interval between checks for an unresponsive peer.
const silencePeriod = 125 * time.Millisecond

// silenceRTTs is the minimum silence timeout in round trips. It is enough for quic-go to retransmit
// a lost packet twice.
const silenceRTTs = 6

// silenceDetector notices that a peer has stopped responding, well before the idle timeout.
//
// It works from packet counts. Everything a link sends while it receives nothing is ack-eliciting:
// data, a keep-alive or a retransmission. So the peer is silent if this side sends such a packet
// and then receives nothing for the timeout. The detector counts periods instead of reading the
// clock, so that a process that was suspended does not take its peers for silent.
type silenceDetector struct {
	link      *link
	timeout   time.Duration
	timer     *time.Timer
	abandoned atomic.Bool // Abandon closed the link

	received, sent uint64 // packet counts
	quiet          bool   // nothing was received in the last period
	unanswered     int    // periods since the first unanswered packet

	mu      sync.Mutex
	silent  bool
	changed chan struct{} // closed and replaced when silent changes; nil if the detector is off
}

// watch starts the detector. timeout must be positive.
func (s *silenceDetector) watch(l *link, timeout time.Duration) {
	s.link, s.timeout, s.changed = l, timeout, make(chan struct{})
	ready := make(chan struct{})
	s.timer = time.AfterFunc(silencePeriod, func() {
		<-ready
		s.check()
	})
	close(ready)
}

// check runs once per period until the link closes.
func (s *silenceDetector) check() {
	if s.link.conn.Context().Err() != nil {
		return
	}
	stats := s.link.conn.ConnectionStats()
	switch {
	case stats.PacketsReceived != s.received:
		s.received, s.quiet, s.unanswered = stats.PacketsReceived, false, 0
	case !s.quiet:
		// Packets sent in this period may have been bare ACKs, which are not acknowledged.
		s.quiet, s.sent = true, stats.PacketsSent
	case stats.PacketsSent != s.sent:
		s.unanswered++
	}
	s.set(time.Duration(s.unanswered)*silencePeriod >= max(s.timeout, silenceRTTs*stats.SmoothedRTT))
	s.timer.Reset(silencePeriod)
}

func (s *silenceDetector) set(silent bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.silent != silent {
		close(s.changed)
		s.silent, s.changed = silent, make(chan struct{})
	}
}

func (l *link) Silent() (bool, <-chan struct{}) {
	l.silence.mu.Lock()
	defer l.silence.mu.Unlock()
	return l.silence.silent, l.silence.changed
}

// ackDelay allows for a peer that delays its acknowledgements, by 25 ms in QUIC's default.
const ackDelay = 30 * time.Millisecond

// Ping resets a new stream before its first byte, which the peer acknowledges and ignores. After a
// long silence QUIC's own probes are many seconds apart. If the congestion window is full, though,
// only those are sent, and Ping waits for the next.
func (l *link) Ping(ctx context.Context) bool {
	before := l.conn.ConnectionStats()
	// The second round allows for a lost ping, and for a first one that left at the end of its wait.
	for round, sent := 0, before.PacketsSent; round < 2; round++ {
		if s, err := l.conn.OpenUniStream(); err == nil {
			s.CancelWrite(quic.StreamErrorCode(transport.CodeCanceled))
			l.closedUni.Add(1)
		}
		for left := false; !left; {
			select {
			case <-time.After(ackDelay + 2*before.SmoothedRTT):
			case <-l.done:
				return false
			case <-ctx.Done():
				return false
			}
			now := l.conn.ConnectionStats()
			if now.PacketsReceived != before.PacketsReceived {
				return true
			}
			left = now.PacketsSent != sent
		}
	}
	return false
}

func (l *link) Abandon() { l.abandon("the peer is not responding") }

// abandon closes the link so that this side redials, and a queue counts no delivery as failed.
func (l *link) abandon(reason string) {
	l.silence.abandoned.Store(true)
	l.Close(transport.CodeCanceled, reason)
}
