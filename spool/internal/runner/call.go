package runner

import (
	"time"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

const (
	// A call is hung, and then abandoned, after this many timeouts.
	hungTimeouts    = 2
	abandonTimeouts = 10
	// abandonedPerSlot bounds the memory of calls that never return. Beyond it, they keep their slots. The first slot
	// does not count, because a function with a concurrency of 1 need not be safe for concurrent use.
	abandonedPerSlot = 4
)

// A call is one call of the function. The fields that change are guarded by Runner.mu.
type call struct {
	records [1]record.Record
	attempt *attempt // that began it
	job     *job
	ownJob  job // spares an allocation, if the record has no job yet
	slot    slot
	isNoted bool // the journal has it
	// isUnlisted is true while Runner.jobs lacks the job of a streak. No other attempt can ask for it meanwhile.
	isUnlisted bool

	started        time.Time
	followsSuccess bool // another call had succeeded shortly before
	abandonAfter   time.Duration
	watchdog       *time.Timer
	ended          chan struct{} // nil until an attempt joins
}

func (c *call) id() record.ID { return c.records[0].ID }

func (c *call) key() string { return c.attempt.drain.KeyOf(c.attempt.batch.Shard, &c.records[0]) }

// lateAfter leaves a function that obeys its context the time to return.
func (r *Runner) lateAfter() time.Duration {
	return r.options.Timeout + min(r.options.Timeout/2, time.Second)
}

func (r *Runner) hungAfter() time.Duration { return hungTimeouts * r.options.Timeout }

// nextCall returns the call for the attempt's next record. The payload may outlast the attempt, because the drain never
// reuses its memory.
func (a *attempt) nextCall(alone bool) *call {
	isReusable := a.last != nil && a.last.watchdog == nil && a.last.ended == nil
	if !isReusable {
		a.last = new(call)
	}
	*a.last = call{records: [1]record.Record{a.batch.Records[a.next]}, attempt: a, slot: slot{alone: alone}}
	return a.last
}

// run waits for a slot, and calls the function unless that has become needless.
func (r *Runner) run(c *call, d *deadline) {
	if !r.slots.acquire(&c.slot, c.attempt.over) {
		return
	}
	defer r.slots.advance(&c.slot, released)
	d.renew(r.ctx, &r.options)
	if !r.begin(c, d.from) {
		return
	}
	result := sinks.Outcome{Verdict: sinks.Retry, Reason: "the function ended its goroutine"}
	defer func() { r.end(c, result) }()
	result = r.callInStreak(c, d)

	// A deadline of the function's own is an error like any other.
	result.TimedOut = result.Verdict == sinks.Retry && time.Since(c.started) >= r.options.Timeout
	if result.TimedOut {
		result.Reason = sinks.CleanReason("Options.Timeout of " + r.options.Timeout.String() + " has passed: " +
			result.Reason)
	}
}

func (r *Runner) begin(c *call, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	id := c.id()
	if isClosed(r.stopping) || isClosed(c.attempt.over) || r.planLocked(id).action != start {
		return false
	}
	c.job = r.jobs[id]
	if c.job == nil {
		c.job = &c.ownJob
		r.jobs[id] = c.job
	}
	c.job.current = c
	c.job.collected = false
	r.running++
	c.isNoted = r.needsNoteLocked(&c.records[0], now)
	if c.isNoted {
		r.noting.add(now)
		r.repeatLaterLocked(c)
		r.journal.put(id, r.journal.notes[id].whileRunning(c))
	}
	c.started = now
	c.followsSuccess = now.Sub(r.lastSuccess) < r.hungAfter()
	// The doubling keeps one record that always hangs from using up abandonedPerSlot.
	c.abandonAfter = abandonTimeouts * r.options.Timeout << c.job.abandoned
	if len(c.attempt.outcomes) == 1 { // any other attempt ends soon, and only then is its call worth a timer
		r.watchLocked(c)
	}
	return true
}

// end keeps the result of c for an attempt to collect.
func (r *Runner) end(c *call, result sinks.Outcome) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.listLocked(c)
	id, j := c.id(), c.job
	wasAbandoned := j.current != c
	if wasAbandoned {
		j.abandoned--
		r.abandoned--
	} else {
		j.current = nil
	}

	hasSucceeded := j.collected || j.result.Verdict == sinks.Delivered
	switch {
	case hasSucceeded:
	case result.Verdict == sinks.Delivered:
		j.result = result
		r.lastSuccess = c.started
		isLate := isClosed(c.attempt.over) // the next attempt may come only after a restart
		if isLate || c.isNoted {
			r.noteSuccessLocked(c)
		}
	case wasAbandoned: // a newer call decides
	case result.Verdict == sinks.Retry && r.ctx.Err() != nil: // the stop has caused it
	case r.mayBeOutageLocked(c, result):
		r.options.Log.Warn("a call has failed long after its timeout; retrying", "error", result.Reason)
		r.journal.remove(id)
	default:
		j.result = result
		r.journal.remove(id)
	}

	if r.ctx.Err() == nil { // a call that the stop has canceled proves nothing
		r.acquitLocked(id)
	}
	if c.watchdog != nil {
		c.watchdog.Stop()
	}
	if c.ended != nil {
		close(c.ended)
	}
	r.forgetIfDoneLocked(id, j)
	r.running--
	r.noteIdleLocked()
}

// mayBeOutageLocked reports whether a hung call has failed without successes on both sides of its start. The drain would
// date the failure by the attempt that collects it, perhaps after the outage, and hold it against the parked record.
func (r *Runner) mayBeOutageLocked(c *call, result sinks.Outcome) bool {
	isHung := time.Since(c.started) >= r.hungAfter()
	othersWork := c.followsSuccess && r.lastSuccess.After(c.started)
	return isHung && !othersWork && result.Verdict == sinks.Retry && result.RetryAfter == 0
}

// watchLocked starts the watchdog of c, if that is a running call without one.
func (r *Runner) watchLocked(c *call) {
	if c != nil && c.watchdog == nil && r.isWatchedLocked(c) {
		c.watchdog = time.AfterFunc(r.lateAfter()-time.Since(c.started), func() { r.becameLate(c) })
	}
}

func (r *Runner) isWatchedLocked(c *call) bool {
	return c.job != nil && c.job.current == c && !isClosed(r.stopped)
}

func (r *Runner) becameLate(c *call) {
	hasKey := c.key() != ""
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.isWatchedLocked(c) {
		return
	}
	r.options.Log.Warn("the function has not returned within Options.Timeout; waiting for its result",
		"id", c.id().String(), "timeout", r.options.Timeout)
	r.slots.advance(&c.slot, late)
	if !hasKey {
		c.watchdog = time.AfterFunc(c.abandonAfter-time.Since(c.started), func() { r.abandon(c) })
	}
}

func (r *Runner) abandon(c *call) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.isWatchedLocked(c) {
		return
	}
	if r.abandoned >= abandonedPerSlot*(r.options.Concurrency-1) {
		c.watchdog.Reset(c.abandonAfter)
		return
	}
	r.options.Log.Warn("the function has still not returned; calling it again for that record",
		"id", c.id().String(), "after", time.Since(c.started).Round(time.Millisecond))
	c.job.current = nil
	c.job.abandoned++
	r.abandoned++
	r.slots.advance(&c.slot, released)
}
