package redial

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/weir-agent/weir/internal/base/beat"
	"github.com/weir-agent/weir/weida/internal/message"
	"github.com/weir-agent/weir/weida/session"
	"github.com/weir-agent/weir/weida/transport"
)

var errSilent = errors.New("the peer is not responding: check that it is running and that no firewall blocks UDP")

// watchSilence keeps new work off c while its peer is silent, and abandons c when waiting for the
// peer is pointless (docs/weida/protocol.md, "Silence"). It returns when c closes.
func (s *Peers) watchSilence(sl *slot, c *session.Conn, link transport.Watched) {
	var patience patience
	for link.Err() == nil {
		silent, changed := link.Silent()
		if silent {
			began := time.Now()
			s.sitOut(sl, c, link, changed, patience.at(began))
			patience.answered(began, time.Now())
			continue
		}
		select {
		case <-changed:
		case <-link.Done():
		}
	}
}

// sitOut returns when a silent link is heard again or is closed. Meanwhile it looks for a reason to abandon the link.
// Only the probe waits for grace, because only the probe costs the peer a handshake.
func (s *Peers) sitOut(sl *slot, c *session.Conn, link transport.Watched, heard <-chan struct{}, grace time.Duration) {
	if s.Host.Options.Reconnect.Never { // the application does the failing over
		link.Abandon()
		return
	}
	s.mu.Lock()
	sl.silent = c
	s.lost = &message.ConnectionLostError{Cause: message.CauseIdleTimeout, Err: errSilent}
	s.mu.Unlock()
	ctx, cancel := context.WithCancel(sl.ctx)
	var checks sync.WaitGroup
	if s.Attach == nil { // a subscriber or pair has no callers that could use another peer
		checks.Go(func() { s.failOver(ctx, link) })
	}
	checks.Go(func() {
		if beat.Sleep(ctx, grace) {
			s.probe(ctx, sl, c, link)
		}
	})
	select {
	case <-heard:
	case <-link.Done():
	}
	cancel()
	checks.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	if sl.silent == c {
		sl.silent = nil
	}
	s.notifyLocked()
}

// failOver abandons a silent link once another peer responds, unless ctx is canceled first. That another link is not
// silent proves nothing: it may be idle, and lead to the same slow server.
func (s *Peers) failOver(ctx context.Context, link transport.Watched) {
	before := link.Stats().ReceivedBytes
	for {
		others, _, _ := s.Targets() // there are none after an error
		var pings sync.WaitGroup
		for _, other := range others {
			pings.Go(func() {
				watched, canPing := other.Conn.Link.(transport.Watched)
				responds := !canPing || watched.Ping(ctx)
				if responds && ctx.Err() == nil && link.Stats().ReceivedBytes == before {
					link.Abandon()
				}
			})
		}
		pings.Wait()
		if !beat.Sleep(ctx, minPingInterval) {
			return
		}
	}
}
