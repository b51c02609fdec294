package spool

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/spool/internal/runner"
	"github.com/weir-agent/weir/wab/record"
)

// queueSink is the program's sink as the drain sees it.
type queueSink struct {
	sinks.Sink
	runner *runner.Runner // nil unless Sink is a function
	able   sinks.Abilities
	plain  record.SourceSet // see storage.plain
}

// newQueueSink applies Options.Concurrency, and gives a function its runner.
func newQueueSink(sink sinks.Sink, o Options, disk *storage) queueSink {
	s := queueSink{Sink: sink, able: sinks.AbilitiesOf(sink), plain: disk.plain}
	function, isFunc := sink.(sinks.Func)
	if !isFunc && hidesFunc(reflect.ValueOf(sink), deepestWrapper) {
		disk.unlimited.Warn("the sink wraps a sinks.Func, so slow calls are repeated, and a record that kills the "+
			"process is not isolated; wrap the function instead, and pass Open a sinks.Func", "sink", fmt.Sprintf("%T", sink))
	}
	switch {
	case isFunc:
		s.runner = runner.New(function, runner.Options{
			Concurrency: cmp.Or(o.Concurrency, s.able.MaxRequests), Timeout: cmp.Or(o.Timeout, time.Minute), Log: disk.log,
			// Programs that predate Options.Timeout rely on the order, and on a context that ends with Canceled.
			MayPassSuspects: o.Timeout != 0, ShowsDeadline: o.Timeout != 0,
		})
		s.able = s.runner.Abilities()
	case o.Concurrency == 0:
	case s.able.MaxRequests == 0 || o.Concurrency < s.able.MaxRequests:
		s.able.MaxRequests = o.Concurrency
	}
	return s
}

// deepestWrapper limits the steps of hidesFunc, because sinks can refer to each other.
const deepestWrapper = 16

// hidesFunc reports whether v is a sinks.Func, or leads to one through fields that are sinks themselves. It reads no
// other field, because the sink's own goroutines may be changing those.
func hidesFunc(v reflect.Value, steps int) bool {
	if !v.IsValid() || steps == 0 {
		return false
	}
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		return hidesFunc(v.Elem(), steps-1)
	case reflect.Struct:
		sink := reflect.TypeFor[sinks.Sink]()
		for field, value := range v.Fields() {
			if field.Type.Implements(sink) && hidesFunc(value, steps-1) {
				return true
			}
		}
	}
	return v.Type() == reflect.TypeFor[sinks.Func]() && !v.IsNil()
}

func (s queueSink) Abilities() sinks.Abilities { return s.able }

// Deliver keeps the records of the daemon's other sources from the sink, which would take their stored form for the
// payload. Open has found none waiting, but one can come back from the dead letters or the quarantine.
func (s queueSink) Deliver(ctx context.Context, b sinks.Batch) []sinks.Outcome {
	isOther := func(r record.Record) bool { return !s.plain.Has(r.Source) }
	if !slices.ContainsFunc(b.Records, isOther) {
		if s.runner != nil {
			return s.runner.Deliver(ctx, b)
		}
		return s.Sink.Deliver(ctx, b)
	}
	const reason = "the daemon has stored it in a form that only the daemon can deliver"
	out := sinks.Same(len(b.Records), sinks.Outcome{Verdict: sinks.Retry, Unsent: true, Reason: "not sent"})
	for i, r := range b.Records {
		if isOther(r) {
			out[i] = sinks.Outcome{Verdict: sinks.Reject, Isolated: true, Reason: reason}
		}
	}
	return out
}
