package shard

import (
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/drain/internal/blame"
	"github.com/weir-agent/weir/drain/internal/lane"
	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/drain/internal/retry"
	"github.com/weir-agent/weir/drain/internal/send"
	"github.com/weir-agent/weir/internal/storage/tally"
)

// attempts starts the calls of a shard, and applies their results. It has no state of its own.
type attempts struct {
	pending  *pending
	writer   *letterWriter
	loop     *send.Loop
	pacer    *send.Pacer
	retries  *retry.Queue
	reporter Reporter
	fresh    *freshReader

	withKeys bool // a function never sees a batch, so its key would be hashed in vain
}

// start starts one attempt at p.
func (a *attempts) start(p *subBatch, permit *pace.Permit, finish func(*subBatch, send.Result) pace.Failure) {
	batch := p.beginAttempt(a.withKeys)
	p.permit = permit
	if hasFailed := !p.history.Since.IsZero(); hasFailed {
		a.reporter.Retried(p.Len())
	}
	p.lane.CallStarted(permit, p.history)
	rule := a.pending.router.Plan.ForCall(p.lane.Rule(), p.Keys)
	a.loop.Call(permit, batch, rule, func(v send.Result) pace.Failure {
		p.lane.CallEnded(permit)
		return finish(p, v)
	})
}

// finish applies the result of a call other than a probe: it replaces p with the work that remains.
func (a *attempts) finish(p *subBatch, v send.Result) (forPace pace.Failure) {
	if p.move != nil {
		return p.move.callEnded(v)
	}
	if v.Delivered == 0 && p.overflowed { // its fate was decided before
		a.writer.returnToOverflow(p, v)
		return pace.None
	}
	if v.Delivered > 0 {
		a.accepted(p, v, a.pending.outbox.oldestOf(p.lane).history.Suspect)
	}
	if len(v.Failures) == 0 && len(v.Untried) == 0 {
		if size, both := p.halfAccepted(); both {
			a.pacer.Fits(size, v.Ended)
		}
	}
	left := untriedParts(p, v)
	if len(v.Isolated) > 0 {
		left = append(left, p.toStore(v.Isolated, v, deadletter.Dead))
		forPace = pace.BadRecord
	}
	for _, f := range v.Failures {
		parts, kind := a.failed(p, f, v)
		left = append(left, parts...)
		forPace = max(forPace, kind)
	}
	a.pending.outbox.replace(p)
	for _, rest := range left {
		a.pending.enqueue(rest)
	}
	return forPace
}

// untriedParts returns the sub-batches for the records of p that have no outcome.
func untriedParts(p *subBatch, v send.Result) []*subBatch {
	if v.Deferred == nil {
		return []*subBatch{p.part(p.Pick(v.Untried))}
	}
	deferred, rest := v.Untried[:1], p.part(p.Pick(v.Untried[1:]))
	if !v.Deferred.Parks() {
		return []*subBatch{p.part(p.Pick(deferred)), rest}
	}
	parked := p.toStore(deferred, v, deadletter.Failed)
	parked.notBefore = v.Deferred.ParkUntil
	return []*subBatch{parked, rest}
}

// accepted acknowledges the records of p that were delivered. passing is as in lane.Lane.Accepted.
func (a *attempts) accepted(p *subBatch, v send.Result, passing bool) {
	delivered := p.Filter(v.IsDelivered)
	if delivered.Keys != nil {
		a.reporter.DeliveredUnqueued(a.pending.keys.Unqueued(delivered).Records, v.Ended)
	}
	a.fresh.measure(p, delivered.Records, v.Ended)
	a.pending.ack(tally.Accepted, p.lane, delivered)
	a.reporter.Delivered(delivered.Records, v.Ended)

	findings := p.lane.Accepted(v, p.history, delivered.Extent().To, passing)
	if findings.OutageEnded { // it may have been the outage of all lanes
		a.pending.lanes.Hurry(v.Ended)
	}
	a.retries.Accepted(p.lane.ID(), v, p.history.WasRejected(), findings.Flaky)
}

// failed returns the sub-batches that replace the records of f, and what f means for the pace.
func (a *attempts) failed(sent *subBatch, f send.Failure, v send.Result) ([]*subBatch, pace.Failure) {
	p := sent.failedPart(f, v)
	request := lane.Request{Sent: sent.List, History: p.history, Mistakes: a.retries.Mistakes(p.lane.ID())}
	verdict, forPace := p.lane.Failed(request, f, v)
	p.history = verdict.History
	took := v.Ended.Sub(v.Permit.Started)
	hung := f.Class == blame.TimedOut && !f.Unsent && stopsLane(p.lane, took, a.pacer)
	switch verdict.Fate {
	case blame.Bisect:
		return p.bisect(p.Len() == sent.Len()), forPace
	case blame.Park:
		parked := sent.toStore(f.Records[:verdict.Parked], v, deadletter.Failed)
		if hung {
			parked.notBefore = v.Ended.Add(took)
		}
		return []*subBatch{parked, p.part(p.Slice(verdict.Parked, p.Len()))}, forPace
	}
	switch {
	case hung:
		p.hung = true
		p.notBefore = v.Ended.Add(took)
	case p.history.KeepsFailing():
		p.notBefore = v.Ended.Add(blame.RetryGap)
	}
	return []*subBatch{p}, forPace
}
