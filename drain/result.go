package drain

import (
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/internal/policy"
	"github.com/weir-agent/weir/sinks"
)

// result groups the records of an attempt by their outcomes.
type result struct {
	delivered items
	isolated  []int     // indexes of the records that the sink knows to be at fault
	failures  []failure // the others that failed, by answer
	untried   items     // left unsent while others were sent
	worst     sinks.Outcome
	wait      time.Duration // the longest Retry-After
}

// failure is the records of an attempt that got the same answer.
type failure struct {
	items
	answer    policy.Answer
	outcomes  []sinks.Outcome // one for each record
	overtaken bool            // a later record of the attempt was delivered
}

// judged reports whether every record got a verdict of any kind: none was throttled or left unsent.
func (v result) judged() bool {
	return v.untried.len() == 0 && !slices.ContainsFunc(v.failures, func(f failure) bool {
		return f.answer.Class == policy.Throttled || f.outcomes[0].Unsent
	})
}

// answerOf classifies an outcome other than Delivered.
func answerOf(o *sinks.Outcome) policy.Answer {
	a := policy.Answer{Class: policy.Failed, Status: o.Status}
	switch {
	case o.Verdict == sinks.Hold:
		a.Class = policy.Denied
	case o.Verdict == sinks.Split:
		a.Class = policy.TooLarge
	case o.Verdict == sinks.Reject:
		a.Class = policy.Rejected
	case o.Status == http.StatusTooManyRequests || o.Status == http.StatusServiceUnavailable || o.RetryAfter > 0:
		a.Class = policy.Throttled
	}
	return a
}

// validOutcomes reports whether out has exactly one valid outcome for each of n records.
func validOutcomes(out []sinks.Outcome, n int) bool {
	return len(out) == n && !slices.ContainsFunc(out, func(o sinks.Outcome) bool {
		return o.Verdict == sinks.Invalid || o.Verdict > sinks.Reject
	})
}

// groupOutcomes builds the result of an attempt from valid outcomes. Unless isolate is set, an
// isolated record is a failure like any other.
func groupOutcomes(it items, out []sinks.Outcome, isolate bool) (v result) {
	v.delivered = it.filter(func(i int) bool { return out[i].Verdict == sinks.Delivered })
	if v.delivered.len() == it.len() {
		return v
	}
	unsent := func(o sinks.Outcome) bool { return o.Unsent && (o.Verdict == sinks.Retry || o.Verdict == sinks.Hold) }
	isolated := func(o sinks.Outcome) bool { return isolate && o.Verdict == sinks.Reject && o.Isolated }
	reached := slices.ContainsFunc(out, func(o sinks.Outcome) bool { return !unsent(o) && !isolated(o) })
	v.untried = it.filter(func(i int) bool { return reached && unsent(out[i]) })
	for i, o := range out {
		if o.Verdict == sinks.Delivered || reached && unsent(o) {
			continue
		}
		if v.wait = max(v.wait, o.RetryAfter); v.worst.Verdict == sinks.Invalid || o.Verdict == sinks.Hold {
			v.worst = o
		}
		if isolated(o) {
			v.isolated = append(v.isolated, i)
			continue
		}
		answer := answerOf(&o)
		overtaken := v.delivered.len() > 0 && it.spans[i].From.Before(v.delivered.spans[v.delivered.len()-1].From)
		k := slices.IndexFunc(v.failures, func(f failure) bool { return f.answer == answer && f.overtaken == overtaken })
		if k < 0 {
			k, v.failures = len(v.failures), append(v.failures, failure{
				items: items{shard: it.shard}, answer: answer, overtaken: overtaken,
			})
		}
		f := &v.failures[k]
		o.Unsent = unsent(o)
		f.records, f.spans = append(f.records, it.records[i]), append(f.spans, it.spans[i])
		f.outcomes = append(f.outcomes, o)
	}
	return v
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
