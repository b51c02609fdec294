package runner

import (
	"context"
	"time"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// sharedPatience is how long an attempt waits for a call while it has other records. The drain usually ends such an
// attempt sooner, through Batch.Stopping.
const sharedPatience = 500 * time.Millisecond

// monitor is the Batch.Monitor of a drain. Package drain/internal/send describes the methods.
type monitor interface {
	sinks.Monitor
	Defer(index int, parkUntil time.Time)
	KeyOf(shard int, r *record.Record) string
}

// An attempt is one call of Deliver. One goroutine makes its calls in a row, since a goroutine for each record would
// cost more than a fast function.
type attempt struct {
	batch    sinks.Batch
	drain    monitor
	outcomes []sinks.Outcome // guarded by Runner.mu
	next     int             // the first record without an outcome; guarded by Runner.mu
	last     *call           // that it has made; guarded by Runner.mu
	over     chan struct{}   // closed, with Runner.mu held, once the outcomes are final
}

// Deliver is that of sinks.Sink, but needs a drain's Monitor. ctx ends only the attempt, and not its call.
func (r *Runner) Deliver(ctx context.Context, b sinks.Batch) []sinks.Outcome {
	drain, ok := b.Monitor.(monitor)
	if !ok {
		panic("runner: the batch is not from a drain")
	}
	unsent := sinks.Outcome{Verdict: sinks.Retry, Unsent: true, Reason: "not sent"}
	a := &attempt{batch: b, drain: drain, outcomes: sinks.Same(len(b.Records), unsent), over: make(chan struct{})}
	if !r.awaitPause(ctx) {
		drain.Defer(0, time.Time{})
		return a.outcomes
	}
	patience := r.hungAfter()
	if len(b.Records) > 1 {
		patience = sharedPatience
	}
	timer := time.NewTimer(patience)
	defer timer.Stop()
	go r.work(a)
	select {
	case <-a.over:
	case <-timer.C:
	case <-ctx.Done():
	case <-r.stopped:
	}
	r.finish(a)
	return a.outcomes
}

// work takes the records of an attempt in order, until the attempt is over.
func (r *Runner) work(a *attempt) {
	defer r.finish(a) // the function may end this goroutine
	var d deadline
	defer d.release()
	for {
		switch p := r.advance(a); p.action {
		case start:
			r.run(p.call, &d)
		case join:
			select {
			case <-p.call.ended:
			case <-time.After(time.Until(p.until)):
			case <-a.over:
			}
		case park, collect:
			return
		}
	}
}

// advance collects the results that are there, and returns a call to start or to join. Any other plan ends the attempt.
func (r *Runner) advance(a *attempt) plan {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.collectAllLocked(a)
	switch {
	case p.action == start && isClosed(r.stopping):
		return plan{action: collect}
	case p.action == start:
		p.call = a.nextCall(p.alone)
	case p.action == join && p.call.ended == nil:
		p.call.ended = make(chan struct{})
	}
	return p
}

// collectAllLocked returns the plan for the first record without a result, or collect if the attempt is over.
func (r *Runner) collectAllLocked(a *attempt) plan {
	for !isClosed(a.over) {
		id := a.batch.Records[a.next].ID
		if p := r.planLocked(id); p.action != collect {
			return p
		}
		result := r.collectLocked(id)
		a.outcomes[a.next] = result
		a.next++
		if a.next == len(a.outcomes) || result.Verdict != sinks.Delivered || a.drain.Stopping() {
			close(a.over)
		}
	}
	return plan{action: collect}
}

// finish ends an attempt, and defers the record for which it was waiting.
func (r *Runner) finish(a *attempt) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.listLocked(a.last)
	r.watchLocked(a.last)
	switch p := r.collectAllLocked(a); p.action {
	case collect:
		return
	case park:
		a.outcomes[a.next].Reason = p.reason
		a.drain.Defer(a.next, p.until)
	case start, join:
		a.drain.Defer(a.next, time.Time{})
	}
	close(a.over)
}
