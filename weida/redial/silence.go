package redial

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/weir-agent/weir/internal/beat"
	"github.com/weir-agent/weir/internal/stall"
	"github.com/weir-agent/weir/weida/message"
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

// sitOut returns when a silent link is heard again or is closed. After grace, it looks for a reason to abandon the link.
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
	checks.Go(func() {
		if !beat.Sleep(ctx, grace) {
			return
		}
		if s.Attach == nil { // a subscriber or pair has no callers that could use another peer
			checks.Go(func() { s.failOver(ctx, link) })
		}
		s.probe(ctx, sl, c, link)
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

// probe dials the address of a silent link until ctx is canceled. If the address answers and the
// link still does not, the peer has restarted or moved, or the link has stalled, and probe abandons it.
func (s *Peers) probe(ctx context.Context, sl *slot, c *session.Conn, link transport.Watched) {
	before := link.Stats().ReceivedBytes
	for attempt := 1; ; attempt++ {
		limited, cancel := context.WithTimeout(ctx, attemptTimeout(attempt, link.Stats().RTT))
		fresh, err := s.dialler.dialLink(limited, sl.addr, s)
		cancel()
		lost := false
		if err == nil {
			lost = onlyFreshAnswers(ctx, fresh, link)
		} else if _, final := permanentFailure(err, sl.addr.Pinned); final {
			lost = !link.Ping(ctx)
		}
		if lost && ctx.Err() == nil && link.Stats().ReceivedBytes == before {
			if err == nil && c.Link.Err() == nil {
				remote := fmt.Sprint(c.Link.Info().Remote)
				s.Host.Options.Log.Warn(stall.Replaced, "remote", remote, "reason", stall.ReplacedReason)
			}
			link.Abandon()
		}
		if !beat.Sleep(ctx, delay(&s.Host.Options.Reconnect, attempt+1)) {
			return
		}
	}
}

// lagAllowance is a multiple of a server's response time, which varies widely under load.
const lagAllowance = 4

// onlyFreshAnswers compares a silent link with a new one to its address, which it closes. Ping allows only for the
// round trips of the past, so the wait for the new link's HELLO shows how slow the server is now.
func onlyFreshAnswers(ctx context.Context, fresh transport.Link, silent transport.Watched) bool {
	answered := make(chan bool, 1)
	go func() { answered <- silent.Ping(ctx) }()

	limited, cancel := context.WithTimeout(ctx, attemptTimeout(1, silent.Stats().RTT))
	defer cancel()
	began := time.Now()
	_, _ = fresh.AcceptUni(limited) // a refusal is a response too, and a timeout gives the longest allowance
	lag := time.Since(began)
	fresh.Close(transport.CodeNoError, "")
	beat.Sleep(ctx, (lagAllowance-1)*lag)
	return !<-answered
}
