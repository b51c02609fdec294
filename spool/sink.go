package spool

import (
	"cmp"
	"context"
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
