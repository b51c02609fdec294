package drain

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/internal/blame"
	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/drain/internal/schedule"
	"github.com/weir-agent/weir/sinks"
)

// result groups the records of a call by their outcomes. It names them by their index in the batch.
type result struct {
	permit   *pace.Permit
	ended    time.Time
	outcomes []sinks.Outcome

	delivered int
	isolated  []int     // the sink knows them to be at fault
	failures  []failure // the others that failed, by answer
	untried   []int     // left unsent while others were sent, or cut off by a stop
	worst     sinks.Outcome
	wait      time.Duration // the longest Retry-After

	discarded    int // items of delivered records
	whyDiscarded string
	warning      string // that came with a success
	slowDown     bool   // a success asked for fewer requests
}

// failure is the records of a call that got the same answer.
type failure struct {
	blame.Answer
	records   []int
	unsent    bool
	overtaken bool // a later record of the call was delivered
}

// circumstances is what the drain knows about a call, beside its outcomes.
type circumstances struct {
	timedOut bool
	canceled bool
	strict   bool // no record may be set aside, not even an isolated one
}

func (v result) isDelivered(i int) bool { return v.outcomes[i].Verdict == sinks.Delivered }

func (v result) witness() schedule.Success {
	return schedule.Success{Start: v.permit.Started, End: v.ended}
}

// validOutcomes reports whether out has exactly one valid outcome for each of n records.
func validOutcomes(out []sinks.Outcome, n int) bool {
	return len(out) == n && !slices.ContainsFunc(out, func(o sinks.Outcome) bool {
		return o.Verdict == sinks.Invalid || o.Verdict > sinks.Reject
	})
}

func isUnsent(o *sinks.Outcome) bool {
	return o.Unsent && (o.Verdict == sinks.Retry || o.Verdict == sinks.Hold)
}

func (c circumstances) isolates(o *sinks.Outcome) bool {
	return o.Verdict == sinks.Reject && o.Isolated && !c.strict
}

// answerOf classifies an outcome other than Delivered.
func (c circumstances) answerOf(o *sinks.Outcome) blame.Answer {
	a := blame.Answer{Class: blame.Failed, Status: o.Status}
	switch {
	case o.Verdict == sinks.Hold:
		a.Class = blame.Denied
	case o.Verdict == sinks.Split:
		a.Class = blame.TooLarge
	case o.Verdict == sinks.Reject:
		a.Class = blame.Rejected
	case o.Throttled, o.RetryAfter > 0, o.Status == http.StatusTooManyRequests,
		o.Status == http.StatusServiceUnavailable:
		a.Class = blame.Throttled
	case o.TimedOut, c.timedOut, o.Status == http.StatusGatewayTimeout:
		a.Class = blame.TimedOut
	}
	return a
}

// groupOutcomes builds a result from valid outcomes.
func groupOutcomes(out []sinks.Outcome, c circumstances) result {
	v := result{outcomes: out}
	lastDelivered, anySent := -1, false
	for i := range out {
		o := &out[i]
		anySent = anySent || !isUnsent(o)
		if o.Verdict != sinks.Delivered {
			continue
		}
		v.delivered++
		lastDelivered = i
		if o.ItemsDiscarded > 0 {
			v.discarded += o.ItemsDiscarded
			v.whyDiscarded = o.Reason
		} else if o.Reason != "" {
			v.warning = o.Reason
		}
		v.slowDown = v.slowDown || o.Throttled
	}
	for i := range out {
		o := &out[i]
		switch {
		case o.Verdict == sinks.Delivered:
			continue
		case c.isolates(o):
			v.isolated = append(v.isolated, i)
		case c.canceled, anySent && isUnsent(o):
			v.untried = append(v.untried, i)
			continue
		default:
			v.addFailure(i, failure{Answer: c.answerOf(o), unsent: isUnsent(o), overtaken: i < lastDelivered})
		}
		v.wait = max(v.wait, o.RetryAfter)
		if v.worst.Verdict == sinks.Invalid || o.Verdict == sinks.Hold {
			v.worst = *o
		}
	}
	return v
}

func (v *result) addFailure(i int, like failure) {
	for k := range v.failures {
		if f := &v.failures[k]; f.Answer == like.Answer && f.overtaken == like.overtaken {
			f.records = append(f.records, i)
			return
		}
	}
	like.records = []int{i}
	v.failures = append(v.failures, like)
}

// ofEndpoint returns what f means for the pace, if the records are not at fault.
func (f failure) ofEndpoint(backoff *pace.Backoff) pace.Failure {
	switch {
	case f.Class == blame.TimedOut && !f.unsent:
		return pace.TimedOut
	case backoff.Outage():
		return pace.Down
	}
	return cmp.Or(f.refusal(), pace.Error)
}

// forBudget returns what the retry budget is charged for f. ofRecords says that its records are suspect.
func (f failure) forBudget(ofRecords bool) pace.Failure {
	if ofRecords {
		return cmp.Or(f.refusal(), pace.BadRecord)
	}
	return cmp.Or(f.refusal(), pace.Error)
}

// refusal returns how the endpoint has throttled the call, or pace.None.
func (v result) refusal() (refusal pace.Failure) {
	for _, f := range v.failures {
		refusal = max(refusal, f.refusal())
	}
	return refusal
}

func (f failure) refusal() pace.Failure {
	switch {
	case f.Class != blame.Throttled:
		return pace.None
	case f.Status == http.StatusServiceUnavailable:
		return pace.Unavailable
	}
	return pace.Throttled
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
