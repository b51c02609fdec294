package weida

import (
	"context"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/weir-agent/weir/internal/base/event"
	"github.com/weir-agent/weir/weida/internal/message"
	"github.com/weir-agent/weir/weida/internal/redial"
	"github.com/weir-agent/weir/weida/session"
)

// Surveyor sends a request to all live peers concurrently and collects the replies that arrive
// before a deadline. Respondents use a Replier. It is safe for concurrent use.
type Surveyor struct{ links }

// Surveyor returns an unconnected Surveyor. The caller must close it.
func (rt *Runtime) Surveyor(tlsConf ClientTLS) *Surveyor {
	return &Surveyor{rt.requestLinks(tlsConf)}
}

// Answer is one peer's result in a survey.
type Answer struct {
	// URL is the address passed to Connect, and Peer is the respondent's identity.
	URL  string
	Peer PeerIdentity
	// Reply must be read or closed. It is nil if Err is set.
	Reply *IncomingTransfer
	Err   error
}

// Survey is a survey in progress. It must be closed.
type Survey struct {
	cancel context.CancelFunc
	timer  *time.Timer

	mu      sync.Mutex
	pending int // peers that have not answered yet
	queue   []Answer
	late    uint64
	expired bool
	wake    event.Event // fires on an answer or on expiry
}

// Survey sends a request to every live peer. The timeout d covers both sending and collecting.
// Canceling ctx cancels all exchanges. If no peer is live, the survey is empty. It returns
// ErrClosed after Close.
func (s *Surveyor) Survey(ctx context.Context, meta Meta, body []byte, d time.Duration) (*Survey, error) {
	peers, _, err := s.set.Targets()
	if err != nil {
		return nil, message.Failed("survey", "peers", err)
	}
	body = slices.Clone(body)
	meta.Extensions = slices.Clone(meta.Extensions)
	run := &Survey{pending: len(peers)}
	ctx, run.cancel = context.WithCancel(ctx)
	run.timer = time.AfterFunc(d, run.expire)
	for _, p := range peers {
		ask := func() { run.addAnswer(askPeer(ctx, p, meta, body)) }
		if !s.set.Host.Spawn(ask) {
			run.addAnswer(Answer{URL: p.URL, Err: message.Opened(ErrClosed)})
		}
	}
	return run, nil
}

// askPeer asks one peer and waits for its answer.
func askPeer(ctx context.Context, p redial.Target, meta Meta, body []byte) Answer {
	a := Answer{URL: p.URL, Peer: p.Conn.Link.Info().Peer}
	w, r, err := p.Conn.Link.OpenBi(ctx)
	if err != nil {
		a.Err = message.Opened(message.Ended(ctx, err))
		return a
	}
	reply := session.NewReplyStream(ctx, p.Conn, r, p.Path)
	t, err := session.NewOutgoing(ctx, p.Conn, w, p.Path, &message.Outgoing{Meta: meta}, false)
	if err != nil {
		_ = reply.Close() // always returns nil
		a.Err = message.Opened(err)
		return a
	}
	a.Reply, a.Err = session.RoundTrip(t, reply, body)
	return a
}

// addAnswer queues a, or discards it if the survey has expired.
func (r *Survey) addAnswer(a Answer) {
	r.mu.Lock()
	r.pending--
	late := r.expired
	if late {
		r.late++
	} else {
		r.queue = append(r.queue, a)
	}
	r.notifyLocked()
	r.mu.Unlock()
	if late && a.Reply != nil {
		_ = a.Reply.Close() // always returns nil
	}
}

// notifyLocked wakes callers of Next.
func (r *Survey) notifyLocked() {
	r.wake.Broadcast()
}

func (r *Survey) expire() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.expired = true
	r.notifyLocked()
}

// Next returns the next answer. It returns io.EOF once every peer has answered or the survey has
// expired, or ctx's error. Answers that arrived in time remain available after expiry.
func (r *Survey) Next(ctx context.Context) (Answer, error) {
	for {
		r.mu.Lock()
		if len(r.queue) > 0 {
			a := r.queue[0]
			r.queue = r.queue[1:]
			r.mu.Unlock()
			return a, nil
		}
		over, wake := r.expired || r.pending == 0, r.wake.Next()
		r.mu.Unlock()
		if over {
			return Answer{}, io.EOF
		}
		select {
		case <-wake:
		case <-ctx.Done():
			return Answer{}, context.Cause(ctx)
		}
	}
}

// Late returns the number of answers, including failures, that arrived after the survey expired.
func (r *Survey) Late() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.late
}

// Close cancels all exchanges, including replies that are still being read. It is idempotent and
// always returns nil.
func (r *Survey) Close() error {
	r.timer.Stop()
	r.expire()
	r.cancel()
	r.mu.Lock()
	left := r.queue
	r.queue = nil
	r.mu.Unlock()
	for _, a := range left {
		if a.Reply != nil {
			_ = a.Reply.Close() // always returns nil
		}
	}
	return nil
}
