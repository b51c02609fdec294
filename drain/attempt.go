package drain

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// delivery tracks a session's in-flight calls and the sink's recent failures.
type delivery struct {
	gate      gate
	calls     []*call // in flight and not abandoned, oldest first
	abandoned int     // abandoned calls that have not returned

	lastFailed   *piece        // the piece that failed most recently
	probe        bool          // another piece may be sent while lastFailed backs off
	rejections   int           // distinct single records rejected since the last success
	failStreak   int           // attempts since the last one that delivered a record
	lastAccepted time.Time     // latest start time of a call that delivered a record
	lastLatency  time.Duration // duration of the last call that delivered a record
}

const (
	// maxRejections is how many distinct records must be rejected, with none accepted, before the
	// endpoint is considered at fault.
	maxRejections = 20
	// overtakeAfter is how long a piece must fail, in strict order, before others may overtake it.
	overtakeAfter = 10 * time.Second
	// If a record failed while others were accepted, and none are left to compare it with, it is
	// dead-lettered after maxFailuresAlone consecutive failures and at least minTimeAlone.
	maxFailuresAlone = 20
	minTimeAlone     = time.Minute
	// When a batch fails and nothing else is accepted, the cause may be a bad record or an outage.
	// To tell them apart, its first record is sent alone when its blame score reaches blameToSplit,
	// and the next one after each further blameToSplitAgain.
	blameToSplit      = 10
	blameToSplitAgain = 50
	// A piece that keeps failing does not count against the endpoint if one of the last
	// recentRequests requests succeeded.
	recentRequests = 5
	// A piece that took slowFailure or longer to fail is split into slowParts instead of halves,
	// because each bisection step is expensive.
	slowFailure = 5 * time.Second
	slowParts   = 8
	// sliceTime sizes the calls to a throttled OneByOne sink: each gets at least this much time's
	// worth of requests at the current rate.
	sliceTime = 50 * time.Millisecond
)

// call is an in-flight call to Sink.Deliver.
type call struct {
	// lastAccepted is the session's value when the call started. A later success is no evidence
	// against the record, because the endpoint may have recovered in between.
	lastAccepted time.Time

	piece     *piece
	started   time.Time
	cancel    context.CancelFunc
	abandoned bool
	probe     bool // sent while the gate is closed
}

// overtaken reports whether p is a single record that has failed repeatedly, so that later records
// no longer wait for it.
func (p *piece) overtaken() bool {
	return p.job == noJob && len(p.records) == 1 && (p.keepsFailing && p.fails > 0 || p.rejected && p.fails > 1)
}

// countCalls returns the number of in-flight calls for overtaken records and for all others.
func (s *session) countCalls() (overtaken, others int) {
	for _, c := range s.calls {
		if c.piece.overtaken() {
			overtaken++
		} else {
			others++
		}
	}
	return overtaken, others
}

// trySend sends p if that is allowed now. It returns when to try again, or the zero time to wait
// for the next event.
func (s *session) trySend(p *piece, now time.Time) time.Time {
	if p.due.After(now) {
		return p.due
	}
	if s.expired(p, now) {
		return time.Time{}
	}
	overtaken, others := s.countCalls()
	if p.overtaken() && overtaken >= s.opts.MaxInFlight || !p.overtaken() && others >= s.gate.limit() {
		return time.Time{}
	}
	if at := s.gate.opensAt(); at.After(now) {
		return at
	}
	if at, ok := s.worker.drain.limiter.take(now, len(p.records)); !ok {
		return at
	}
	part := s.slice(p)
	s.gate.pace.send(now, s.requests(part))
	s.send(part, now, false)
	if part != p {
		return s.gate.opensAt() // to send the rest
	}
	return time.Time{}
}

// requests returns how many requests the sink makes for p.
func (s *session) requests(p *piece) int {
	if s.gate.pace.oneByOne {
		return len(p.records)
	}
	return 1
}

// slice splits off and returns the prefix of p that the current rate allows in one call: enough to
// keep the endpoint busy until the next call, without a burst.
func (s *session) slice(p *piece) *piece {
	if !s.gate.pace.oneByOne || s.gate.pace.rate == 0 {
		return p
	}
	span := max(sliceTime, 2*s.lastLatency/time.Duration(s.opts.MaxInFlight))
	n := max(1, int(s.gate.pace.rate*span.Seconds()))
	if n >= len(p.records) {
		return p
	}
	first, rest := *p, *p
	first.records, rest.records = p.records[:n], p.records[n:]
	first.sent, rest.sent = min(p.sent, n), max(p.sent-n, 0)
	first.key, rest.key = record.ID{}, record.ID{}
	p.slot.swap(p, &first, &rest)
	return &first
}

// probeCandidate returns the piece to send instead of lastFailed, or nil if there is none. In
// strict order it is the next piece; otherwise it is the one most likely to be accepted.
func (s *session) probeCandidate() (best *piece) {
	for _, b := range s.slots {
		for _, p := range b.pieces {
			if p.busy || p.job != noJob || p.size() == 0 || p == s.lastFailed {
				continue
			}
			if best == nil || s.opts.MaxInFlight > 1 &&
				cmp.Or(compareFailures(p, best), p.lastFail.Compare(best.lastFail)) < 0 {
				best = p
			}
		}
	}
	return best
}

// tryProbe is like trySend, but bypasses the gate.
func (s *session) tryProbe(p *piece, now time.Time) time.Time {
	if s.expired(p, now) {
		return time.Time{}
	}
	if at, ok := s.worker.drain.limiter.take(now, len(p.records)); !ok {
		return at
	}
	s.send(p, now, true)
	return time.Time{}
}

// send starts one attempt at p.
func (s *session) send(p *piece, now time.Time, probe bool) {
	s.probe = false
	p.busy, p.tried = true, now
	p.tries++
	if p.key == (record.ID{}) {
		p.key = record.BatchKey(p.records)
	}
	ctx, cancel := context.WithTimeout(s.sinkCtx, s.opts.SinkTimeout)
	c := &call{piece: p, started: now, cancel: cancel, probe: probe, lastAccepted: s.lastAccepted}
	s.calls = append(s.calls, c)
	s.worker.meter.update(func(st *ShardStats) {
		st.Attempts++
		st.Retried += uint64(p.sent)
	})
	b := sinks.Batch{Shard: p.slot.shard, Records: p.records, Key: p.key, Attempt: p.tries}
	s.wg.Go(func() {
		var out []sinks.Outcome
		var err error
		defer func() {
			if v := recover(); v != nil {
				err = fmt.Errorf("the sink panicked: %v", v)
				_ = s.worker.panicked(true, v)
			}
			s.post(func() { s.callReturned(c, out, err) })
		}()
		out = s.worker.drain.sink.Deliver(ctx, b)
	})
}

// callReturned handles the return of a call. The outcomes of an abandoned call are ignored, because
// its records were already scheduled for a retry.
func (s *session) callReturned(c *call, out []sinks.Outcome, err error) {
	c.cancel()
	if c.abandoned {
		s.abandoned--
		return
	}
	now := time.Now()
	if err != nil {
		s.finish(c, retryAll(c.piece, err.Error()), now)
		return
	}
	v, ok := groupOutcomes(c.piece, out, now)
	if !ok {
		s.worker.meter.update(func(st *ShardStats) { st.BadOutcomes++ })
		why := fmt.Sprintf("the sink returned missing or invalid outcomes: %d for %d records", len(out),
			len(c.piece.records))
		v = retryAll(c.piece, why)
	}
	s.finish(c, v, now)
}

// retryAll returns a result that retries every record of p.
func retryAll(p *piece, why string) result {
	o := sinks.Outcome{Verdict: sinks.Retry, Reason: why}
	return result{retry: p.records, worst: o, first: o, retried: true}
}

// cause describes a failure without the endpoint's response text, which may quote a record.
func cause(o sinks.Outcome) string {
	switch {
	case o.Unsent:
		return o.Reason
	case o.Status > 0:
		return fmt.Sprintf("the endpoint returned %d", o.Status)
	}
	return "the endpoint did not accept it (" + o.Verdict.String() + ")"
}

// finish applies the result of a call: it replaces the call's piece with the remaining work.
func (s *session) finish(c *call, v result, now time.Time) {
	s.removeCall(c)
	p := c.piece
	p.busy = false
	s.observe(c, &v, now)
	if v.worst.Verdict != sinks.Invalid {
		s.worker.meter.recordError(v.worst.Verdict.String()+": "+v.worst.Reason, cause(v.worst), now)
	}
	needsSettle := s.worker.origin.needsSettle()
	if !needsSettle {
		s.worker.meter.delivered(v.delivered, now)
	}
	var left []*piece
	if len(v.retry)+len(v.rejected) > 0 {
		from, others := p.firstFail, s.recordFailure(p, v.first, now)
		accepted := !from.IsZero() && !c.lastAccepted.Before(from)
		p.othersAccepted = p.othersAccepted || len(v.delivered) > 0
		left = append(s.failedPart(p, &v, others, now), s.rejectedPart(p, &v, accepted, now)...)
	}
	if len(v.letters) > 0 {
		left = append(left, &piece{slot: p.slot, job: deadLetterJob, letters: v.letters})
	}
	if needsSettle && len(v.delivered) > 0 {
		left = append(left, &piece{slot: p.slot, job: settleJob, records: v.delivered})
	}
	p.slot.swap(p, left...)
	s.advanceCursor()
}

// recordFailure records a failure of p and returns how many other requests were accepted since its
// previous failure. A requeued letter may be its worker's only record, so successes of its original
// shard count too.
func (s *session) recordFailure(p *piece, o sinks.Outcome, now time.Time) int {
	if s.worker.number == requeueWorker && !p.lastFail.IsZero() &&
		s.worker.drain.provisional.acceptedSince(p.slot.shard, p.lastFail) {
		p.others = strikeOthers
	}
	return p.fail(o, now)
}

// alone reports whether there is nothing to compare p with, because every other piece in flight is
// also failing.
func (s *session) alone(p *piece) bool {
	for _, b := range s.slots {
		for _, q := range b.pieces {
			if q != p && !q.overtaken() && !q.othersAccepted && q.job != deadLetterJob {
				return false
			}
		}
	}
	return true
}

// toDeadLetter returns the job that dead-letters p, which must be a single record.
func (s *session) toDeadLetter(p *piece, o sinks.Outcome, now time.Time, provisional bool) []*piece {
	letters := []deadletter.Letter{p.letter(p.records[0], o, now)}
	return []*piece{{slot: p.slot, job: deadLetterJob, letters: letters, provisional: provisional}}
}

// countResponses returns how many of a call's requests the endpoint accepted and refused.
func (s *session) countResponses(v *result) (accepted, refused int) {
	accepted, refused = len(v.delivered), len(v.retry)-v.unsent
	if !s.gate.pace.oneByOne {
		accepted, refused = min(accepted, 1), min(refused, 1)
	}
	return accepted, refused
}

// observe updates the gate and the other pieces' evidence with the result of a call.
func (s *session) observe(c *call, v *result, now time.Time) {
	p, accepted := c.piece, len(v.delivered) > 0
	taken, refused := s.countResponses(v)
	s.failStreak++
	// An endpoint that accepts other records is not at fault, but its throttling still applies.
	endpointWorks := (p.keepsFailing || p.othersAccepted && !v.overload) && s.failStreak <= recentRequests
	isEvidence := !p.overtaken()
	nothingNew := p.othersAccepted && s.alone(p) // its failures add no evidence about the endpoint
	recovered := false
	switch {
	case v.overload && !endpointWorks:
		s.gate.overload(now, c.started, taken, refused)
	case accepted:
		recovered = s.gate.success(now, c.started, taken)
	case v.held && !endpointWorks:
		s.gate.hold(now, max(s.opts.holdWait(), min(v.wait, s.opts.RetryAfterMax)))
	case v.retried && !endpointWorks && !c.probe && !nothingNew:
		s.gate.failure(now, c.started)
	}
	if v.wait > 0 && !endpointWorks {
		s.gate.wait(now, min(v.wait, s.opts.RetryAfterMax))
	}
	if accepted {
		s.rejections, s.failStreak, s.lastLatency = 0, 0, now.Sub(c.started)
		if c.started.After(s.lastAccepted) {
			s.lastAccepted = c.started
		}
		s.worker.drain.provisional.accept(p.slot.shard, now)
	} else if !c.probe && v.wait == 0 && (!v.overload || p.fails > 1 || p.keepsFailing) {
		s.probe = s.opts.MaxInFlight > 1 || len(v.rejected) > 0 || !p.firstFail.IsZero() &&
			now.Sub(p.firstFail) >= overtakeAfter
		s.lastFailed = p
	}
	for _, b := range s.slots {
		for _, q := range b.pieces {
			if q != p && isEvidence {
				q.observeOther(c.started, v.first.Verdict == sinks.Delivered)
			}
			q.othersAccepted = q.othersAccepted || accepted && !q.lastFail.IsZero()
			if q.job == noJob && q.due.After(now) && accepted &&
				(q.rejected && !c.started.Before(q.firstFail) || recovered && !q.keepsFailing) {
				q.due = now // this is the success it was waiting for
			}
		}
	}
}

// failedPart returns the pieces that replace p for its records with a Retry or Hold verdict.
func (s *session) failedPart(p *piece, v *result, others int, now time.Time) []*piece {
	n := len(v.retry)
	if n == 0 {
		return nil
	}
	p.failed = now
	p.sent = max(n-v.unsent, min(p.sent, n))
	switch {
	case n < len(p.records): // some were delivered or rejected
		q := p.child(v.retry)
		q.sent = p.sent
		q.fails, q.due = 1, now.Add(s.opts.backoff(1))
		return []*piece{q}
	case n == 1 && p.strikes >= maxStrikes:
		return s.toDeadLetter(p, v.first, now, false)
	case n == 1 && p.othersAccepted && !v.first.Unsent && s.failStreak >= maxFailuresAlone &&
		now.Sub(p.firstFail) >= minTimeAlone && s.alone(p):
		return s.toDeadLetter(p, v.first, now, true)
	case n > 1 && (others > 0 || p.fails > 1 && (p.keepsFailing ||
		p.othersAccepted && (s.failStreak <= maxFailuresAlone || s.alone(p)))):
		parts := 2
		if now.Sub(p.tried) >= slowFailure {
			parts = slowParts
		}
		return p.split(v.retry, (n+parts-1)/parts)
	case n > 1 && p.blame >= blameToSplit:
		first, rest := p.child(v.retry[:1]), p.child(v.retry[1:])
		first.sent, rest.sent = min(p.sent, 1), max(p.sent-1, 0)
		rest.fails, rest.blame = p.fails, blameToSplit-blameToSplitAgain
		return []*piece{first, rest}
	}
	if p.keepsFailing || p.othersAccepted {
		p.due = now.Add(min(s.opts.backoff(p.fails), maxRecordWait))
	}
	return []*piece{p}
}

// rejectedPart returns the pieces that replace p for its records that were rejected but are not yet
// known to be at fault.
func (s *session) rejectedPart(p *piece, v *result, accepted bool, now time.Time) []*piece {
	n := len(v.rejected)
	if n == 0 {
		return nil
	}
	p.sent = n
	switch {
	case n > 1:
		return p.split(v.rejected, (n+1)/2)
	case n < len(p.records):
		p = p.child(v.rejected)
		p.sent, p.fails = 1, 1
	case accepted: // rejected both before and after another record was accepted
		return s.toDeadLetter(p, v.first, now, false)
	case p.fails > 1 && !s.lastAccepted.Before(p.firstFail):
		// Another record was accepted during this call, so the next call is conclusive.
		p.rejected, p.due = true, now
		return []*piece{p}
	case p.fails > 1 && (s.rejections < maxRejections || p.othersAccepted) && s.alone(p):
		return s.toDeadLetter(p, v.first, now, true)
	}
	if !p.rejected && !p.othersAccepted {
		s.rejections++
	}
	p.rejected = true
	p.due = now.Add(min(s.opts.backoff(p.fails), s.opts.HoldInterval))
	if s.rejections >= maxRejections && !p.othersAccepted {
		s.probe = s.probe || !s.gate.held
		s.gate.hold(now, s.opts.holdWait())
		why := fmt.Sprintf("%d different records were rejected and none accepted; the last: %s", s.rejections,
			v.worst.Reason)
		s.worker.meter.recordError(why,
			fmt.Sprintf("%d different records were rejected and none accepted; the last: %s",
				s.rejections, cause(v.worst)), now)
	}
	return []*piece{p}
}

// removeCall removes c from the in-flight calls.
func (s *session) removeCall(c *call) {
	for i := range s.calls {
		if s.calls[i] == c {
			s.calls = append(s.calls[:i], s.calls[i+1:]...)
			return
		}
	}
}

// nextHangDeadline returns when abandonHung must next run, or the zero time if no call is in
// flight.
func (s *session) nextHangDeadline() time.Time {
	if len(s.calls) == 0 {
		return time.Time{}
	}
	return s.calls[0].started.Add(s.opts.SinkTimeout + s.opts.HangGrace)
}

// abandonHung abandons calls that are still running HangGrace after their deadline.
func (s *session) abandonHung(now time.Time) {
	limit := s.opts.SinkTimeout + s.opts.HangGrace
	for len(s.calls) > 0 && !s.calls[0].started.Add(limit).After(now) {
		c := s.calls[0]
		c.abandoned = true
		s.abandoned++
		s.worker.meter.update(func(st *ShardStats) { st.Timeouts++ })
		s.finish(c, retryAll(c.piece, fmt.Sprintf("the sink did not return within %v", limit)), now)
	}
}
