package drain

import (
	"github.com/weir-agent/weir/drain/internal/blame"
	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/internal/order"
	"github.com/weir-agent/weir/internal/storage/tally"
)

// finish applies the result of a call: it replaces the call's piece with the work that remains.
func (s *session) finish(p *piece, v result) (forPace pace.Failure) {
	if v.delivered > 0 {
		s.accepted(p, v, s.oldestOf(p.lane).history.Suspect)
	} else if p.excess { // its fate was decided before
		s.returnToOverflow(p, v)
		return pace.None
	}
	s.learnSize(p, v)
	left := []*piece{p.part(p.pick(v.untried))}
	if len(v.isolated) > 0 {
		left = append(left, p.toStore(v.isolated, v, false))
		forPace = pace.BadRecord
	}
	for _, f := range v.failures {
		pieces, kind := s.failed(p, f, v)
		left = append(left, pieces...)
		forPace = max(forPace, kind)
	}
	s.replace(p, left...)
	return forPace
}

// accepted finishes the records of p that were delivered. passing says that they are among or behind
// records that keep failing.
func (s *session) accepted(p *piece, v result, passing bool) {
	l := p.lane
	delivered := p.filter(v.isDelivered)
	s.finishAs(tally.Accepted, l, delivered)
	s.worker.meter.delivered(delivered.records, v.ended)

	if l.backoff.Outage() { // it may have been the outage of all lanes
		for _, other := range s.lanes {
			other.backoff.Hurry(v.ended)
		}
	}
	l.backoff.Reset()
	l.classifier.Accepted(v.permit.Number, p.history, passing)
	l.probe.accepted()
	l.horizon = last(l.horizon, delivered.extent().To)
	l.trouble = NoTrouble
	s.drain.parking.accepted(l.Lane, v.witness(), p.history.WasRejected(), l.classifier.Flaky())
}

// learnSize tells the pace what the result says about the size that the endpoint takes.
func (s *session) learnSize(p *piece, v result) {
	if v.delivered > 0 && p.lane.classifier.FailedAtRandom(p.history) {
		s.drain.pacer.with((*pace.Pace).DoubtSize)
	}
	h := p.halves
	if h == nil || len(v.failures) > 0 || len(v.untried) > 0 {
		return
	}
	h.accepted++
	if h.accepted == 2 {
		s.drain.pacer.with(func(p *pace.Pace) { p.Fits(h.larger, v.ended) })
	}
}

// failed returns the pieces that replace the records of f, and what f means for the pace.
func (s *session) failed(sent *piece, f failure, v result) ([]*piece, pace.Failure) {
	l := sent.lane
	p := sent.part(sent.pick(f.records))
	p.outcome = v.outcomes[f.records[0]]
	p.failed = v.ended
	if f.Class != blame.Throttled {
		p.halves = nil // the half fails too, so it was not the size
	}
	if s.sizeExplains(sent, f, v) {
		return []*piece{p}, pace.BadRecord
	}
	if mistakes := s.drain.parking.mistakesOf(l.Lane); mistakes != l.mistakes {
		l.mistakes = mistakes
		l.classifier.Mistaken(v.ended)
	}
	facts := s.factsOf(p, f, v)
	verdict := l.classifier.Failed(facts)
	p.history = verdict.History
	paid := s.drain.pacer.allowRetry(l.Lane, f.forBudget(verdict.Cause == blame.Records))
	forProbe := verdict
	// The lane backs off, so later records need probes as in an outage. Under a quota, those would only be refused.
	if !paid && verdict.Fate == blame.Retry && f.Class != blame.Throttled {
		forProbe.Cause = blame.Endpoint
	}
	l.probe.Consider(&l.classifier, facts, forProbe)
	l.lastFailure = p.outcome
	l.trouble = troubleOf(f, verdict.Cause)
	forPace := s.backOff(l, f, v, verdict, paid)
	s.watchForNew(l, facts)

	switch verdict.Fate {
	case blame.Bisect:
		return p.halve(p.len() == sent.len()), forPace
	case blame.Park:
		parked := sent.toStore(f.records[:verdict.Parked], v, true)
		return []*piece{parked, p.part(p.slice(verdict.Parked, p.len()))}, forPace
	}
	return []*piece{p}, forPace
}

// sizeExplains reports whether a request failed because it is larger than what is known to work.
func (s *session) sizeExplains(sent *piece, f failure, v result) (oversized bool) {
	if f.unsent || f.Class == blame.TimedOut { // the pace has its own rule for timeouts
		return false
	}
	quotaExplains := s.quotaExplains(sent.lane, f)
	s.drain.pacer.with(func(p *pace.Pace) {
		switch {
		case s.drain.to.ownsRequests() && f.Class == blame.Throttled:
			// Only smaller batches make such a sink send fewer requests at once.
			p.Shrink(sent.slice(0, max((sent.len()+1)/2, v.delivered)).size(), v.ended)
		case v.delivered == 0 && !sent.lane.classifier.Noisy(f.Class) && !quotaExplains:
			oversized = p.Oversized(sent.size(), v.ended)
		}
	})
	return oversized
}

func (s *session) quotaExplains(l *lane, f failure) (explains bool) {
	s.drain.pacer.with(func(p *pace.Pace) { explains = f.Class == blame.Throttled && p.HasLowQuota(l.Stream) })
	return explains
}

// factsOf describes to the classifier how p failed.
func (s *session) factsOf(p *piece, f failure, v result) blame.Failure {
	facts := blame.Failure{
		Answer:     f.Answer,
		History:    p.history,
		Start:      v.permit.Started,
		End:        v.ended,
		Number:     v.permit.Number,
		FirstLater: s.drain.pacer.started() + 1, // the calls in flight may have reached the endpoint earlier
		Records:    p.len(),
		Alone:      p.len() == 1 || s.drain.to.OneByOne,
		Unsent:     f.unsent,
		Waits:      v.wait > 0,
		Quota:      s.quotaExplains(p.lane, f),
		Passed:     p.spans[0].From.Before(p.lane.horizon),
	}
	if f.overtaken {
		facts.FirstLater = v.permit.Number
	}
	return facts
}

// backOff makes the lane wait, unless a retry is promising and the retry budget has paid for it. It returns
// what the failure means for the pace.
func (s *session) backOff(l *lane, f failure, v result, verdict blame.Verdict, paid bool) pace.Failure {
	ofRecords := verdict.Cause == blame.Records
	switch {
	case verdict.Fate != blame.Retry: // what follows is a new request
		l.backoff.Reset()
	case paid && ofRecords && f.Class != blame.Throttled: // otherwise it may be the quota after all
		l.backoff.Reset()
	case paid && verdict.Cause == blame.Chance:
	case verdict.Lasting:
		l.backoff.Hold(s.drain.pacer.started(), s.opts.waits(), v.ended)
	default:
		l.backoff.Fail(v.permit, s.drain.pacer.started(), s.opts.waits(), v.ended)
		if probeAt := verdict.History.Since.Add(order.Transient); probeAt.After(v.ended) {
			l.backoff.Hurry(probeAt)
		}
	}
	if ofRecords && f.Class != blame.TimedOut {
		return pace.BadRecord
	}
	return f.ofEndpoint(&l.backoff)
}
