package runner

import (
	"fmt"
	"time"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// A job is a record that has running calls, or a result that no attempt has collected.
type job struct {
	current   *call // nil if it has returned, or is abandoned
	abandoned int   // calls that still run
	result    sinks.Outcome
	collected bool // a success has been
}

// A plan is what an attempt does with a record.
type plan struct {
	action action
	call   *call     // to join
	until  time.Time // of the join or the parking
	reason string    // for parking
	alone  bool      // for a start
}

type action uint8

const (
	start action = iota
	join
	park
	collect
)

// The record of a hung call is looked at again after a tenth of the call's age, within these bounds.
const shortestPoll, longestPoll = 100 * time.Millisecond, time.Minute

func (r *Runner) planLocked(id record.ID) plan {
	j := r.jobs[id]
	switch {
	case j == nil:
	case j.result.Verdict != sinks.Invalid:
		return plan{action: collect}
	case j.current != nil:
		return r.planWhileRunning(j.current, time.Now())
	}
	n := r.journal.notes[id]
	if n.state == suspect && n.notBefore.After(time.Now()) {
		reason := fmt.Sprintf("the process has ended during %d calls for this record", n.deaths)
		return plan{action: park, until: n.notBefore, reason: reason}
	}
	return plan{action: start, alone: r.runsAloneLocked(n)}
}

func (r *Runner) planWhileRunning(c *call, now time.Time) plan {
	age := now.Sub(c.started)
	if age < r.hungAfter() {
		return plan{action: join, call: c, until: c.started.Add(r.hungAfter())}
	}
	pause := min(max(age/10, shortestPoll), longestPoll)
	if age <= c.abandonAfter {
		pause = min(pause, c.abandonAfter-age+shortestPoll)
	}
	return plan{action: park, until: now.Add(pause), reason: "the function has not returned"}
}

// collectLocked takes the result of a job.
func (r *Runner) collectLocked(id record.ID) sinks.Outcome {
	j := r.jobs[id]
	result := j.result
	j.result = sinks.Outcome{}
	j.collected = result.Verdict == sinks.Delivered
	if !j.collected {
		r.journal.remove(id)
	}
	r.forgetIfDoneLocked(id, j)
	return result
}

func (r *Runner) forgetIfDoneLocked(id record.ID, j *job) {
	if j.current == nil && j.abandoned == 0 && j.result.Verdict == sinks.Invalid {
		delete(r.jobs, id)
	}
}
