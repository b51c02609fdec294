package runner

import (
	"context"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// A streak is a row of successful calls of one attempt that need no bookkeeping. They share one call and its slot, so
// that each takes the runner's lock only once.

// callInStreak calls the function for c, and then for the next records while the streak lasts. The result is that for
// the record which c has by then.
func (r *Runner) callInStreak(c *call, d *deadline) sinks.Outcome {
	streak := sinks.Func(func(context.Context, record.Record) error {
		for {
			if err := r.function(d.ctx, c.records[0]); err != nil {
				return err
			}
			if !r.extendStreak(c, d) {
				return nil
			}
		}
	})
	return streak.Deliver(d.ctx, sinks.Batch{Records: c.records[:], Monitor: c.attempt.drain})[0]
}

// extendStreak collects the success of c, and makes c the call for the next record. It reports false, and leaves c as
// it is, if either step needs the usual bookkeeping.
func (r *Runner) extendStreak(c *call, d *deadline) bool {
	a := c.attempt
	isPlain := !c.isNoted && !c.slot.alone && c.job == &c.ownJob
	if !isPlain || r.slots.isAwaited.Load() || a.drain.Stopping() {
		return false
	}
	d.renew(r.ctx, &r.options)
	if d.from != c.started {
		a.drain.Progress()
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	if isClosed(a.over) || isClosed(r.stopping) || a.next+1 == len(a.outcomes) {
		return false
	}
	next := &a.batch.Records[a.next+1]
	if r.needsNoteLocked(next, d.from) || r.jobs[next.ID] != nil {
		return false
	}
	if !c.isUnlisted {
		delete(r.jobs, c.id())
		c.isUnlisted = true
	}
	a.outcomes[a.next] = sinks.Outcome{Verdict: sinks.Delivered}
	a.next++
	r.lastSuccess = c.started
	c.records[0] = *next
	c.started = d.from
	c.followsSuccess = true
	return true
}

// listLocked puts the job of a streak's call into Runner.jobs. That must precede the end of the call or of its attempt.
func (r *Runner) listLocked(c *call) {
	if c != nil && c.isUnlisted {
		r.jobs[c.id()] = c.job
		c.isUnlisted = false
	}
}
