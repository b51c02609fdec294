package redial

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weir-agent/weir/internal/stall"
	"github.com/weir-agent/weir/weida/message"
	"github.com/weir-agent/weir/weida/session"
	"github.com/weir-agent/weir/weida/transport"
)

var errSilent = errors.New("the peer is not responding: check that it is running and that no firewall blocks UDP")

// watchSilence keeps new work off c while its peer is silent, and abandons c when waiting for the
// peer is pointless (docs/weida/protocol.md, "Silence"). It returns when c closes.
func (s *Peers) watchSilence(sl *slot, c *session.Conn, link transport.Watched) {
	for link.Err() == nil {
		silent, changed := link.Silent()
		if silent {
			s.sitOut(sl, c, link, changed)
			continue
		}
		select {
		case <-changed:
		case <-link.Done():
		}
	}
}

// sitOut returns when a silent link is heard again or is closed.
func (s *Peers) sitOut(sl *slot, c *session.Conn, link transport.Watched, heard <-chan struct{}) {
	if s.Host.Options.Reconnect.Never { // the application does the failing over
		link.Abandon()
		return
	}
	s.mu.Lock()
	sl.silent = c
	s.lost = &message.ConnectionLostError{Cause: message.CauseIdleTimeout, Err: errSilent}
	s.mu.Unlock()
	ctx, cancel := context.WithCancel(sl.ctx)
	probed := make(chan struct{})
	go func() {
		defer close(probed)
		s.probe(ctx, sl, c, link)
	}()
	defer func() {
		cancel()
		<-probed
		s.mu.Lock()
		defer s.mu.Unlock()
		if sl.silent == c {
			sl.silent = nil
		}
		s.notifyLocked()
	}()
	for {
		s.mu.Lock()
		// Callers that wait for this peer could use another. A subscriber or pair has none.
		failOver := s.Attach == nil && slices.ContainsFunc(s.slots, (*slot).upLocked)
		changed := s.changed.Next()
		s.mu.Unlock()
		if failOver {
			link.Abandon()
		}
		select {
		case <-changed:
		case <-heard:
			return
		case <-link.Done():
			return
		}
	}
}

// probe dials the address of a silent link until ctx is canceled. If the address answers and the
// link still does not, the peer has restarted or moved, or the link has stalled, and probe abandons it.
func (s *Peers) probe(ctx context.Context, sl *slot, c *session.Conn, link transport.Watched) {
	for attempt := 1; ; attempt++ {
		limited, cancel := context.WithTimeout(ctx, attemptTimeout(attempt, link.Stats().RTT))
		fresh, err := s.dialler.dialLink(limited, sl.addr, s)
		cancel()
		if err == nil {
			fresh.Close(transport.CodeNoError, "")
		}
		if _, final := permanentFailure(err, sl.addr.Pinned); err == nil || final {
			if !link.Ping(ctx) && ctx.Err() == nil {
				if err == nil && c.Link.Err() == nil {
					remote := fmt.Sprint(c.Link.Info().Remote)
					s.Host.Options.Log.Warn(stall.Replaced, "remote", remote, "reason", stall.ReplacedReason)
				}
				link.Abandon()
			}
		}
		select {
		case <-time.After(delay(&s.Host.Options.Reconnect, attempt+1)):
		case <-ctx.Done():
			return
		}
	}
}

// replyCheck is how often a quiet link is pinged while a reply is due.
const replyCheck = 300 * time.Millisecond

// pingWhileRepliesAreDue lets a link with rare keep-alives notice soon that its peer has died with a request. It
// returns when the link closes.
func pingWhileRepliesAreDue(ctx context.Context, c *session.Conn, link transport.Watched) {
	tick := time.NewTicker(replyCheck)
	defer tick.Stop()
	for {
		before := link.Stats().ReceivedBytes
		select {
		case <-tick.C:
		case <-link.Done():
			return
		}
		if c.AwaitsReply() && link.Stats().ReceivedBytes == before {
			link.Ping(ctx) // without an answer, the link turns silent
		}
	}
}
