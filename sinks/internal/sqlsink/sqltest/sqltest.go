// Package sqltest has the checks that the tests of the SQL sinks share.
package sqltest

import (
	"strings"
	"testing"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// orders returns the same batch each time.
func orders() sinks.Batch {
	return sinktest.BatchOf(
		`{"n":1,"who":{"name":"O'Neil\\"},"at":"2026-09-21T16:13:20+02:00","paid":true,"tags":["a,b"]}`,
		`{"n":2.0,"at":1790000000500}`)
}

// Columns returns the setting columns for the orders.
func Columns() map[string]string {
	return map[string]string{
		"n": "{.n}", "who": "{.who.name}", "at": "{.at}", "paid": "{.paid|false}", "tags": "{.tags}",
	}
}

// WantOrdersOnce sends the orders twice, and then records that the table must not take.
func WantOrdersOnce(t *testing.T, s sinks.Sink, uniqueNumbers bool) {
	t.Helper()
	first := orders()
	first.Records = first.Records[:1]
	for _, b := range []sinks.Batch{first, orders(), orders()} {
		for _, o := range s.Deliver(t.Context(), b) {
			if o.Verdict != sinks.Delivered {
				t.Fatalf("%+v", o)
			}
		}
	}
	bad := []string{
		`text`, `{"at":1790000000}`, `{"n":3}`, `{"n":3.5,"at":1790000000}`, `{"n":3,"at":"now"}`,
		`{"n":5000000000,"at":1790000000}`, `{"n":3,"at":1790000000,"who":{"name":"far too long"}}`,
	}
	if uniqueNumbers {
		bad = append(bad, `{"n":1,"at":1790000000}`)
	}
	for _, payload := range bad {
		if o := s.Deliver(t.Context(), sinktest.BatchOf(payload))[0]; o.Verdict != sinks.Reject {
			t.Errorf("%s: %+v", payload, o)
		}
	}
}

// FollowAdvice runs the statement in each reason until the orders are delivered.
func FollowAdvice(t *testing.T, s sinks.Sink, exec func(...string), steps int) {
	t.Helper()
	for range steps {
		o := s.Deliver(t.Context(), orders())[0]
		_, statement, found := strings.Cut(o.Reason, "run ")
		if o.Verdict != sinks.Hold || !found {
			t.Fatalf("%+v", o)
		}
		exec(statement)
	}
	if o := s.Deliver(t.Context(), orders())[0]; o.Verdict != sinks.Delivered {
		t.Errorf("after all advice: %+v", o)
	}
}
