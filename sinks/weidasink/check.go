package weidasink

import (
	"context"
	"errors"
	"time"

	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/steer"
)

// recheckAfter is how long after its rest a full or slow receiver is checked. A batch tests it better, but ordered
// records do not go there.
const recheckAfter = time.Minute

// check is a health check: a request without records. It finds a wrong path before a standby is needed, and a recovery
// without risking a batch. A sink with one address makes none, because all its batches go there anyway.
type check struct {
	link    steer.Link
	inquiry int // the bytes for which it asks for room, or 0
	answers int // the receiver's count when the check began
}

func (r *receiver) needsCheck(now time.Time) bool {
	switch {
	case !r.isUsable() || r.isChecking || r.inFlight > 0:
		return false
	case !r.hasAnswered:
		return true
	case r.awaitsCheck():
		return !r.rests(now)
	}
	return r.state != reachable && now.Sub(r.until) >= recheckAfter
}

// dueChecks returns the checks to make now. Each must be passed to checked.
func (all *receivers) dueChecks(now time.Time) (due []check) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.observeLocked(now)
	for _, r := range all.listed {
		if !r.needsCheck(now) && !all.home.wantsCheckOf(r, now) {
			continue
		}
		r.isChecking = true
		c := check{link: r.link, answers: r.answers}
		if r.state == full {
			c.inquiry = r.refusedBytes
		}
		due = append(due, c)
	}
	return due
}

// checked ends a check. The answer is nil if the outcome says nothing about the receiver.
func (all *receivers) checked(c check, a *answer, now time.Time) {
	all.mu.Lock()
	defer all.mu.Unlock()
	defer all.changed.Broadcast()
	r := all.byURL[c.link.URL]
	r.isChecking = false
	all.observeLocked(now)
	isOutdated := !r.isLinked || r.link != c.link || r.answers != c.answers
	if isOutdated {
		return
	}
	if a == nil { // without a rest, the check would be repeated for every batch
		a = &answer{state: failing, reason: "the receiver did not answer a health check"}
	}
	r.heard(*a, now)
	switch {
	case a.state != reachable:
		r.failed(a.state, now)
	case len(a.refused) > 0:
		r.failed(full, now)
	default: // the failures still count, until the receiver stores records
		r.state = reachable
		r.until = time.Time{}
	}
}

// maintain starts the dials, the checks and the return that are due, and logs what has changed. It does not block.
func (s *Sink) maintain() {
	if len(s.set.urls) == 1 {
		return
	}
	if s.requester.PeerCount() > 0 { // otherwise connect dials, and needs the outcomes
		s.startDials(s.receivers.dueDials(time.Now()))
	}
	s.startChecks()
	s.startMove()
	s.logChanges()
}

func (s *Sink) startChecks() {
	for _, c := range s.receivers.dueChecks(time.Now()) {
		s.spawn(func() {
			a := s.sendEmpty(c.link, c.inquiry)
			s.receivers.checked(c, a, time.Now())
		})
	}
}

// sendEmpty sends a batch without records, which asks for room unless inquiry is 0.
func (s *Sink) sendEmpty(link steer.Link, inquiry int) *answer {
	ctx, cancel := context.WithTimeoutCause(s.open, s.set.Timeout, errNoProgress)
	defer cancel()
	return s.exchangeEmpty(ctx, question{link: link, inquiry: inquiry})
}

// question is what a batch without records asks.
type question struct {
	link    steer.Link
	inquiry int // the bytes for which it asks for room, or 0
	// asksDelivery makes it a delivery question about the records of the edge with that hop.
	asksDelivery bool
	hop          string
	// isLast says that the sink closes the link after this request.
	isLast bool
}

// exchangeEmpty returns the answer to q, or nil if the outcome says nothing about the receiver.
func (s *Sink) exchangeEmpty(ctx context.Context, q question) *answer {
	header, body := s.codec.Encode(nil)
	header.Inquiry = q.inquiry
	header.Leaving = q.isLast
	meta := s.metaOf(q.link, header, body)
	if q.asksDelivery {
		meta.Extensions = append(meta.Extensions, weida.Extension{Key: uplink.QuestionExtension, Value: q.hop})
	}
	t, reply, err := s.openOn(ctx, q.link, meta)
	if errors.Is(err, weida.ErrUnsupported) { // only a record can test a receiver that takes no batches
		return &answer{share: new(uplink.Share(0, false))}
	} else if err != nil {
		return nil
	}
	_ = t.SendAll(body) // the reply decides
	confirm, refusals, err := readConfirm(reply, 1)
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if errors.Is(err, weida.ErrUnsupported) {
		return new(answer)
	}
	return s.answerOf(q.link, confirm, refusals, err)
}
