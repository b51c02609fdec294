package weidasink

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/weir-agent/weir/internal/format/uplink"
)

// A displaced edge returns to a receiver that ranks above its home, the target. It questions first the target, which
// delays no record, and then the home. docs/sources/hub.md, "Returning to the preferred hub", has the guarantee.
//
//	state      the edge                                         next state
//	displaced  sends to its home, and checks the target         checking, once the target has passed its probation
//	checking   asks if the target has room, and has delivered   leaving, or displaced without a yes in time
//	leaving    sends nothing home, and asks if that delivered   returned, or displaced without a yes in time
//	returned   sends to the target, which is now its home       displaced, if that hub fails
//
// A return keeps the order, because the home gets no request from before its question until the edge has moved. Its yes
// therefore covers every record that it will ever deliver for this edge.

const (
	// The target must have been healthy for firstProbation. That doubles with each return that has not lasted for
	// settledAfter.
	firstProbation     = time.Minute
	probationDoublings = 5
	settledAfter       = 10 * time.Minute
	// An idle link does not show a short outage, so a receiver on probation gets health checks.
	probationCheckEvery = 5 * time.Second

	// The pause after a failed attempt doubles with each one.
	firstReturnPause = 15 * time.Second
	returnDoublings  = 6
)

// These say why an edge is displaced.
const (
	homeCannotConfirm = "its home is a broker, and so cannot confirm that it has delivered " +
		"this edge's records"
	targetIsOnProbation = "its preferred hub has not been healthy for long enough"
	targetIsNotReady    = "its preferred hub did not confirm that it has room, and has delivered this edge's " +
		"earlier records"
	homeHasRecords = "its home did not confirm that it has delivered this edge's records"
	isAboutToAsk   = "it is about to ask its home whether that has delivered this edge's records"
)

// returnBackoff says when an edge may try to return. The zero value is that of an edge that has never tried.
type returnBackoff struct {
	failures int // of attempts, since the home last changed
	retryAt  time.Time
	reason   string // why the last attempt failed, or ""

	relapses   int       // returns in a row that have not lasted
	returnedAt time.Time // zero if the home has changed since
}

func (b *returnBackoff) probation() time.Duration {
	return firstProbation << min(b.relapses, probationDoublings)
}

// failed adds jitter, because the edges of a fleet make their first attempts at about the same time.
func (b *returnBackoff) failed(reason string, now time.Time) {
	longest := firstReturnPause << min(b.failures, returnDoublings)
	b.retryAt = now.Add(longest - rand.N(longest/4))
	b.failures++
	b.reason = reason
}

func (b *returnBackoff) returned(now time.Time) {
	*b = returnBackoff{relapses: b.relapses, returnedAt: now}
}

// displaced notes that a failure has changed the home.
func (b *returnBackoff) displaced(now time.Time) {
	relapses := b.relapses
	switch {
	case b.returnedAt.IsZero():
	case now.Sub(b.returnedAt) < settledAfter:
		relapses++
	default:
		relapses = 0
	}
	*b = returnBackoff{relapses: relapses}
}

// isDisplaced reports whether ordered records go to another hub than the preferred one.
func (h *home) isDisplaced() bool {
	preferred := h.ranked[0]
	return h.isUsed && h.current != preferred && h.current.direct != preferred
}

func (h *home) aboveCurrent() []*receiver { return h.ranked[:slices.Index(h.ranked, h.current)] }

// target returns the best receiver that ranks above the home and has passed its probation, or nil.
func (h *home) target(now time.Time) *receiver {
	for _, r := range h.aboveCurrent() {
		if r.hasBeenHealthyFor(h.back.probation(), now) && !now.Before(r.avoidedUntil) {
			return r
		}
	}
	return nil
}

// wantsCheckOf reports whether r is on probation, and due for a health check.
func (h *home) wantsCheckOf(r *receiver, now time.Time) bool {
	mayReturn := h.isDisplaced() && h.current.isHub
	if !mayReturn || !slices.Contains(h.aboveCurrent(), r) {
		return false
	}
	isOnProbation := !r.healthySince.IsZero() && !r.hasBeenHealthyFor(h.back.probation(), now)
	isIdle := !r.isChecking && r.inFlight == 0 && now.Sub(r.answeredAt) >= probationCheckEvery
	return isOnProbation && isIdle
}

// isSteady reports whether the home works, and keeps the ordered records.
func (h *home) isSteady(now time.Time) bool {
	return h.current.takesRecords() && h.choose(now) == h.current
}

// whyDisplaced returns why the edge has not returned, or "" if it is not displaced.
func (h *home) whyDisplaced(now time.Time) string {
	switch {
	case !h.isDisplaced():
		return ""
	case !h.current.isHub:
		return homeCannotConfirm
	case h.target(now) == nil:
		return targetIsOnProbation
	case h.back.reason != "":
		return h.back.reason
	}
	return isAboutToAsk
}

// move is an attempt to return.
type move struct{ home, target *receiver }

// dueMove returns the attempt to make now, or nil. It must be passed to endMove.
func (all *receivers) dueMove(now time.Time) *move {
	all.mu.Lock()
	defer all.mu.Unlock()
	h := &all.home
	if !h.isDisplaced() || h.isMoving || now.Before(h.back.retryAt) {
		return nil
	}
	all.observeLocked(now)
	target := h.target(now)
	if target == nil || !h.current.isHub || !h.isSteady(now) {
		return nil
	}
	h.isMoving = true
	return &move{home: h.current, target: target}
}

// withhold keeps new requests from r, instead of the receiver that was questioned before. It returns the question for
// r, or a channel to wait for while r has requests in flight.
func (all *receivers) withhold(m *move, r *receiver) (_ question, busy <-chan struct{}) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.questioned != r {
		all.questioned = r
		all.changed.Broadcast()
	}
	if r.inFlight > 0 {
		return question{}, all.changed.Next()
	}
	q := question{link: r.link, asksDelivery: r.isHub, hop: all.hop}
	if r == m.target {
		q.inquiry = max(r.refusedBytes, 1)
	}
	return q, nil
}

// endMove lets all receivers get requests again, and reports whether the target has become the home. failure is empty
// if both have answered yes.
func (all *receivers) endMove(m *move, failure string, now time.Time) (hasMoved bool) {
	all.mu.Lock()
	defer all.mu.Unlock()
	defer all.changed.Broadcast()
	all.observeLocked(now)
	all.questioned = nil
	h := &all.home
	h.isMoving = false
	// If the home has failed meanwhile, ordered records may be on their way to a third receiver.
	isUndisturbed := h.current == m.home && h.inFlight == 0 && h.target(now) == m.target
	switch {
	case failure != "":
		h.back.failed(failure, now)
	case isUndisturbed:
		h.current = m.target
		h.awaitedUntil = time.Time{}
		h.back.returned(now)
		return true
	}
	return false
}

// startMove tries to return in the background, if that is due.
func (s *Sink) startMove() {
	m := s.receivers.dueMove(time.Now())
	if m == nil {
		return
	}
	s.spawn(func() {
		hasMoved := s.receivers.endMove(m, s.prepare(m), time.Now())
		if log := s.log.Load(); log != nil && hasMoved {
			log.Info("ordered records return to a preferred hub, because the former one has delivered all that it had",
				"url", m.target.url, "former", m.home.url)
		}
	})
}

// prepare questions both receivers, and returns why the edge must stay, or "".
func (s *Sink) prepare(m *move) (failure string) {
	a := s.ask(m, m.target)
	hasRoom := a != nil && a.state == reachable && len(a.refused) == 0
	if !hasRoom {
		return targetIsNotReady
	}
	// A target that cannot answer about delivery will do, because it keeps its own records in order.
	canAnswer := a.share != nil && uplink.IsOfHub(*a.share)
	if canAnswer && !a.isDelivered {
		return targetIsNotReady
	}
	a = s.ask(m, m.home)
	if a == nil || !a.isDelivered {
		return homeHasRecords
	}
	return ""
}

// ask questions r once its requests have ended. It returns within uplink.QuestionTimeout, with nil if r has not
// answered. r gets no records until the next call, or endMove.
func (s *Sink) ask(m *move, r *receiver) *answer {
	ctx, cancel := context.WithTimeout(s.open, uplink.QuestionTimeout)
	defer cancel()
	for {
		q, busy := s.receivers.withhold(m, r)
		if busy == nil {
			return s.exchangeEmpty(ctx, q)
		}
		select {
		case <-busy:
		case <-ctx.Done():
			return nil
		}
	}
}
