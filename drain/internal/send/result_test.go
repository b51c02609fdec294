package send

import (
	"fmt"
	"slices"
	"testing"

	"github.com/weir-agent/weir/drain/internal/blame"
	"github.com/weir-agent/weir/sinks"
)

var delivered = sinks.Outcome{Verdict: sinks.Delivered}

func fails(v sinks.Verdict, status int) sinks.Outcome {
	return sinks.Outcome{Verdict: v, Status: status}
}

func TestGroupOutcomes(t *testing.T) {
	named := sinks.Outcome{Verdict: sinks.Reject, Isolated: true, Reason: "named"}
	for _, tc := range []struct {
		name                                string
		out                                 []sinks.Outcome
		bad                                 bool
		delivered, retry, rejected, letters string
		held, overload                      bool
		worst                               sinks.Verdict
	}{
		{name: "all delivered", out: sinks.Same(3, delivered), delivered: "012"},
		{name: "too few", out: sinks.Same(2, delivered), bad: true},
		{name: "too many", out: sinks.Same(4, delivered), bad: true},
		{name: "none", bad: true},
		{name: "one invalid", out: []sinks.Outcome{delivered, {}, delivered}, bad: true},
		{name: "an unknown verdict", out: []sinks.Outcome{delivered, {Verdict: 99}, named}, bad: true},
		{name: "retry", out: sinks.Same(3, fails(sinks.Retry, 500)), retry: "012", worst: sinks.Retry},
		{
			name: "overload", out: []sinks.Outcome{delivered, fails(sinks.Retry, 429), fails(sinks.Retry, 500)},
			delivered: "0", retry: "12", overload: true, worst: sinks.Retry,
		},
		{
			name: "every other one", out: []sinks.Outcome{delivered, fails(sinks.Retry, 500), delivered},
			delivered: "02", retry: "1", worst: sinks.Retry,
		},
		{name: "hold is reported over retry", out: []sinks.Outcome{
			fails(sinks.Retry, 503), fails(sinks.Hold, 401),
			delivered,
		}, delivered: "2", retry: "01", held: true, overload: true, worst: sinks.Hold},
		{name: "split", out: sinks.Same(3, fails(sinks.Split, 413)), rejected: "012", worst: sinks.Split},
		{
			name: "reject of the batch", out: sinks.Same(3, fails(sinks.Reject, 400)), rejected: "012",
			worst: sinks.Reject,
		},
		{
			name: "reject of one", out: []sinks.Outcome{delivered, named, fails(sinks.Reject, 400)}, delivered: "0",
			rejected: "2", letters: "1", worst: sinks.Reject,
		},
	} {
		if ok := validOutcomes(tc.out, 3); ok == tc.bad {
			t.Errorf("%s: ok = %v", tc.name, ok)
		}
		if tc.bad {
			continue
		}
		v := groupOutcomes(tc.out, circumstances{})
		text := func(indexes []int) (s string) {
			for _, i := range indexes {
				s += fmt.Sprint(i)
			}
			return s
		}
		accepted := text(slices.DeleteFunc([]int{0, 1, 2}, func(i int) bool { return !v.IsDelivered(i) }))
		letters, retry, rejected, held, overload := "", "", "", false, false
		for _, i := range v.Isolated {
			letters += fmt.Sprint(i)
		}
		for _, f := range v.Failures {
			if c := f.Class; c == blame.Rejected || c == blame.TooLarge {
				rejected += text(f.Records)
			} else {
				retry, held, overload = retry+text(f.Records), held || c == blame.Denied, overload || c == blame.Throttled
			}
		}
		if accepted != tc.delivered || retry != tc.retry || rejected != tc.rejected ||
			letters != tc.letters || held != tc.held || overload != tc.overload || v.Worst.Verdict != tc.worst {
			t.Errorf("%s: delivered %q, retry %q, rejected %q, letters %q, %+v", tc.name, accepted,
				retry, rejected, letters, v)
		}
	}
}
