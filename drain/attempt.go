package drain

import (
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/internal/policy"
	"github.com/weir-agent/weir/sinks"
)

// sliceTime sizes the calls to a throttled OneByOne sink: each gets at least this much time's worth
// of requests at the current rate.
const sliceTime = 50 * time.Millisecond

// sendFront sends the oldest ready pieces, as far as the gate allows. It returns when to try again,
// or the zero time to wait for the next event.
func (s *session) sendFront(now time.Time) time.Time {
	for {
		p := s.nextPiece()
		if p == nil {
			return time.Time{}
		}
		if at := s.gate.opensAt(); at.After(now) {
			return at
		}
		if s.expire(p, now) {
			continue
		}
		n := s.cutLength(p, now)
		if at, ok := s.worker.drain.limiter.take(now, n); !ok {
			return at
		}
		if n < p.len() {
			head, rest := p.part(p.slice(0, n)), p.part(p.slice(n, p.len()))
			s.replace(p, head, rest)
			p = head
		}
		if !s.state.OneByOne {
			n = 1
		}
		s.gate.pace.send(now, n)
		s.send(p, policy.Front, now)
	}
}

// nextPiece returns the piece to send next, or nil if the calls in flight have to end first.
func (s *session) nextPiece() *piece {
	calls := len(s.calls)
	probe := s.probeCall()
	switch {
	case s.state.Order != policy.Any && (calls > 0 || s.scout.busy()):
		return nil
	case probe != nil:
		calls--
	}
	if calls >= s.gate.limit() || calls > 0 && s.state.OneByOne && s.state.Run > 0 { // one call spends all credit
		return nil
	}
	for _, p := range s.pieces {
		switch {
		case p.stage == ready && (probe == nil || !ranges{probe.piece.extent()}.overlaps(p.extent())):
			return p
		case p.stage == marking, p.stage == ready && s.gate.failures > 0, s.state.Order == policy.Always:
			return nil
		}
	}
	return nil
}

// cutLength returns how many records of p to send in one call. A request that was sent before is
// not cut, so that it keeps its key.
func (s *session) cutLength(p *piece, now time.Time) int {
	if p.tries > 0 && !s.state.OneByOne {
		return p.len()
	}
	limit := s.state.Size(now)
	if s.worker.drain.single {
		limit.Records = 1
	}
	if rate := s.gate.pace.rate; s.state.OneByOne && rate > 0 { // keep the endpoint busy, without a burst
		span := max(sliceTime, 2*s.latency/time.Duration(s.opts.MaxInFlight))
		limit.Records = min(limit.Records, max(1, int(rate*span.Seconds())))
	}
	return p.fitting(limit)
}

// finish applies the outcomes of a call: it asks the policy, and replaces the call's piece with the
// work that remains.
func (s *session) finish(c *call, out []sinks.Outcome, now time.Time) {
	s.calls = slices.DeleteFunc(s.calls, func(other *call) bool { return other == c })
	p := c.piece
	v := groupOutcomes(p.items, out, s.state.Order != policy.Always)
	if v.worst.Verdict != sinks.Invalid && !(s.stop.Load() && v.worst.Unsent) {
		s.worker.meter.recordError(v.worst.Verdict.String()+": "+v.worst.Reason, cause(v.worst), now)
	}
	if v.wait > 0 {
		s.gate.wait(now, min(v.wait, s.opts.RetryAfterMax))
	}
	o := policy.Outcome{
		Source: c.source, Number: c.number, Start: c.Started, End: now, History: p.history,
		Accepted: v.delivered.len(), Waits: v.wait > 0,
	}
	if !s.state.OneByOne {
		o.Size = p.size()
	}
	left := []*piece{s.delivered(c, v.delivered, now)}
	if c.source == policy.Probe {
		s.finishProbe(c, o, left[0])
		return
	}
	if p.excess && o.Accepted == 0 { // its fate was decided before
		p.stage, p.failed = overflow, now
		s.jobs.recheckAt = now.Add(max(s.opts.BackoffMax, 10*now.Sub(c.Started))) // a small share of the time
		return
	}
	if h := p.halves; h != nil && p.tries == 1 && v.judged() {
		h.judged, h.failed = h.judged+1, h.failed || len(v.failures) > 0
		if h.judged == 2 && !h.failed {
			o.Fits = h.larger
		}
		if h.judged == 2 && h.throttled && s.state.Limit() == (policy.Size{}) { // it was the size, not the rate
			s.gate.unthrottle()
		}
	}
	if o.Accepted > 0 {
		o.Between = s.failedBefore(p, c.Started)
	}
	if len(v.failures) == 0 {
		s.gate.width.Answered(now.Sub(c.Started), len(s.calls)+1)
		s.decide(c, o)
	}
	for _, f := range v.failures {
		o.Failed, o.Answer, o.Unsent = f.len(), f.answer, f.outcomes[0].Unsent
		if o.Later = c.number; s.state.OneByOne && !f.overtaken { // calls in flight may have sent theirs earlier
			o.Later = s.requests + 1
		}
		o.Alone = s.state.OneByOne || f.len() == 1
		left = append(left, s.carryOut(c, f, o, s.decide(c, o))...)
		o.Accepted = 0
	}
	if len(v.isolated) > 0 {
		q := p.part(p.filter(func(i int) bool { _, found := slices.BinarySearch(v.isolated, i); return found }))
		q.stage = storing
		for _, i := range v.isolated {
			q.letters = append(q.letters, p.letter(i, out[i], now))
		}
		left = append(left, q)
	}
	s.replace(p, append(left, p.part(v.untried))...)
	s.confirm()
}

// delivered finishes the records of c that were accepted. It returns those that the dead-letter
// store has to forget first.
func (s *session) delivered(c *call, it items, now time.Time) *piece {
	s.finished.add(it.spans...) // the collected ones too: finishProbe must find them, though the cursor has passed
	if it = it.without(c.collected); s.state.Letters {
		q := c.piece.part(it)
		q.stage = settling
		return q
	}
	s.worker.meter.delivered(it.records, now)
	return &piece{}
}

// decide asks the policy, and carries out the parts of its action that concern the whole shard.
func (s *session) decide(c *call, o policy.Outcome) (a policy.Action) {
	s.state, a = policy.Decide(s.state, o)
	taken, refused := o.Accepted, o.Failed
	if !s.state.OneByOne {
		taken, refused = min(taken, 1), min(refused, 1)
	}
	switch {
	case a.Pace == policy.Throttle:
		s.gate.overload(o.End, o.Start, taken, refused)
	case taken > 0:
		s.gate.success(o.End, o.Start, taken, o.Source == policy.Front)
	case a.Paid && a.Pace == policy.Now:
		s.gate.answered(o.End)
	}
	switch a.Pace {
	case policy.Backoff:
		s.gate.failure(o.End, o.Start)
	case policy.Hold:
		s.gate.hold(o.End)
	}
	if probeAt := s.state.Since.Add(policy.Patience); !s.gate.held && probeAt.After(o.End) && probeAt.Before(s.gate.retryAt) {
		s.gate.retryAt = probeAt
	}
	if taken > 0 {
		s.latency = o.End.Sub(o.Start)
		s.worker.drain.news.accepted(s.worker, c.piece.shard, o, s.state.Noise, a.Doubt)
	}
	if o.Source == policy.Front {
		s.scout.frontAnswered(o, a)
		s.trouble = troubleOf(s.state, o, a)
	}
	return a
}

// carryOut returns the pieces that replace the records of f.
func (s *session) carryOut(c *call, f failure, o policy.Outcome, a policy.Action) []*piece {
	p := c.piece.part(f.items)
	p.history, p.outcome, p.failed, p.resent = a.History, f.outcomes[0], o.End, p.resent || !o.Unsent
	switch a.Fate {
	case policy.Recut:
		p.tries, p.before, p.halves = 0, p.before+p.tries, nil
	case policy.Halve:
		n := (p.len() + 1) / 2
		head, tail := p.part(p.slice(0, n)), p.part(p.slice(n, p.len()))
		if p.len() == c.piece.len() { // otherwise the endpoint has answered for each record
			head.halves = &halves{larger: policy.Size{Records: n, Bytes: max(head.size().Bytes, tail.size().Bytes)}}
			tail.halves, head.halves.throttled = head.halves, o.Answer.Class == policy.Throttled
		}
		return []*piece{head, tail}
	case policy.Park:
		if a.Paid && o.Answer.Class == policy.Throttled { // it was the record, not the rate
			s.gate.unthrottle()
		}
		parked, rest := p.part(p.slice(0, a.Parked)), p.part(p.slice(a.Parked, p.len()))
		parked.stage = storing
		for i := range a.Parked {
			if l, changed := s.worker.origin.park(p.letter(i, f.outcomes[i], o.End), o, a, c.witness); changed {
				parked.letters = append(parked.letters, l)
			}
		}
		return []*piece{parked, rest}
	}
	return []*piece{p}
}
