package redial

import (
	"context"
	"fmt"
	"time"

	"github.com/weir-agent/weir/internal/base/beat"
	"github.com/weir-agent/weir/weida/deadlink"
	"github.com/weir-agent/weir/weida/session"
	"github.com/weir-agent/weir/weida/transport"
)

// probe dials the address of a silent link until ctx is canceled. If the address answers and the link still does not,
// the peer has restarted or moved, or the link has stalled. The new link then replaces the silent one: another dial
// might not reach the same server.
func (s *Peers) probe(ctx context.Context, sl *slot, c *session.Conn, link transport.Watched) {
	before := link.Stats().ReceivedBytes
	for attempt := 1; ; attempt++ {
		limited, cancel := context.WithTimeout(ctx, attemptTimeout(attempt, link.Stats().RTT))
		fresh, err := s.dialler.dialLink(limited, sl.addr, s)
		cancel()

		var successor *session.Conn
		lost := false
		if err == nil {
			successor, lost = s.compare(ctx, sl, fresh, link)
		} else if _, final := permanentFailure(err, sl.addr.Pinned); final {
			lost = !link.Ping(ctx)
		}
		lost = lost && ctx.Err() == nil && link.Stats().ReceivedBytes == before
		adopted := lost && successor != nil && s.setSuccessor(sl, c, successor)
		if successor != nil && !adopted {
			successor.Link.Close(transport.CodeNoError, "")
		}
		if lost {
			if err == nil && c.Link.Err() == nil {
				remote := fmt.Sprint(c.Link.Info().Remote)
				s.Host.Options.Log.Warn(deadlink.Replaced, "remote", remote, "reason", deadlink.ReplacedReason)
			}
			link.Abandon()
			return
		}
		if !beat.Sleep(ctx, delay(&s.Host.Options.Reconnect, attempt+1)) {
			return
		}
	}
}

// lagAllowance is a multiple of a server's response time, which varies widely under load.
const lagAllowance = 4

// compare reports whether a silent link stays silent although a fresh one to its address has come up. Ping allows only
// for the round trips of the past, so the negotiation on the fresh link shows how slow the server is now. The
// connection is nil if that negotiation fails.
func (s *Peers) compare(ctx context.Context, sl *slot, fresh transport.Link, silent transport.Watched) (
	_ *session.Conn, staysSilent bool,
) {
	answered := make(chan bool, 1)
	go func() { answered <- silent.Ping(ctx) }()

	limited, cancel := context.WithTimeout(ctx, attemptTimeout(1, silent.Stats().RTT))
	defer cancel()
	began := time.Now()
	// A refusal is a response too, and a timeout gives the longest allowance.
	c, _ := s.dialler.admit(limited, fresh, sl.addr, s)
	beat.Sleep(ctx, (lagAllowance-1)*time.Since(began))
	return c, !<-answered
}

// setSuccessor leaves a link for the slot's next redial. It fails if the slot has ended, or has given up silent already.
func (s *Peers) setSuccessor(sl *slot, silent, successor *session.Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if sl.conn != silent || sl.ctx.Err() != nil {
		return false
	}
	sl.successor = successor
	return true
}

func (s *Peers) hasSuccessor(sl *slot) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return sl.successor != nil
}

// takeSuccessor returns the link that a probe has left, or nil. The caller must use or close it.
func (s *Peers) takeSuccessor(sl *slot) *session.Conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := sl.successor
	sl.successor = nil
	return c
}
