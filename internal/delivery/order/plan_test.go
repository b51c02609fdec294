package order

import (
	"testing"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

func TestSettingsAndAbilitiesBecomeRules(t *testing.T) {
	streams := func(*record.Record) sinks.Stream { return sinks.Stream{} }
	senders := func(*record.Record) string { return "" }
	var (
		batches  = sinks.Abilities{KeepsOrder: true}
		raw      = sinks.Abilities{OneByOne: true, RequestsPerBatch: 64}
		parallel = sinks.Abilities{OneByOne: true, RequestsPerBatch: 64, Parallel: true}
		requests = sinks.Abilities{OneByOne: true, RequestsPerBatch: 1, InOrder: true, Stream: streams}
		otlp     = sinks.Abilities{RequestsPerBatch: 4, Stream: streams}
		hubOTLP  = sinks.Abilities{RequestsPerBatch: 4, Stream: streams, Sender: senders}
		metrics  = sinks.Stream{Ordered: true}
		oneBatch = Settings{MaxInFlight: 1}
		strict   = Settings{NeverOvertake: true}
	)
	hubRequests := requests
	hubRequests.Sender = senders
	for name, tc := range map[string]struct {
		able        sinks.Abilities
		settings    Settings
		stream      sinks.Stream
		rule        Rule
		concurrency Concurrency
	}{
		"default":                         {raw, Settings{}, sinks.Stream{}, Rule{}, Adaptive},
		"one batch":                       {batches, oneBatch, sinks.Stream{}, Rule{Stream, Short, Together}, One},
		"one raw request":                 {raw, oneBatch, sinks.Stream{}, Rule{Stream, Short, Alone}, One},
		"one batch in parallel":           {parallel, oneBatch, sinks.Stream{}, Rule{}, Adaptive},
		"stored requests":                 {requests, Settings{}, sinks.Stream{}, Rule{Stream, Short, Alone}, One},
		"stored requests to a hub":        {otlp, Settings{}, sinks.Stream{InOrder: true}, Rule{Stream, Short, Together}, Adaptive},
		"stored requests at a hub":        {hubRequests, Settings{}, sinks.Stream{}, Rule{Sender, Short, Alone}, OnePerSender},
		"logs":                            {hubOTLP, Settings{}, sinks.Stream{}, Rule{}, Adaptive},
		"metrics":                         {otlp, Settings{}, metrics, Rule{Stream, Long, Together}, Adaptive},
		"metrics at a hub":                {hubOTLP, Settings{}, metrics, Rule{Sender, Long, Together}, Adaptive},
		"metrics at a hub, one batch":     {hubOTLP, oneBatch, metrics, Rule{Stream, Long, Together}, One},
		"strict":                          {batches, strict, sinks.Stream{}, Rule{Shard, Unlimited, Prefix}, One},
		"strict, a sink that skips":       {hubOTLP, strict, sinks.Stream{}, Rule{Shard, Unlimited, Alone}, One},
		"strict, despite its concurrency": {parallel, strict, sinks.Stream{}, Rule{Shard, Unlimited, Alone}, One},
	} {
		plan := NewPlan(tc.able, tc.settings)
		if rule := plan.RuleOf(tc.stream); rule != tc.rule || plan.Concurrency != tc.concurrency {
			t.Errorf("%s: %+v with concurrency %d, want %+v with %d", name, rule, plan.Concurrency, tc.rule, tc.concurrency)
		}
	}
}

func TestOnlyOneOrderedSenderGetsSmallBatches(t *testing.T) {
	hub := sinks.Abilities{
		InOrder: true,
		Stream:  func(*record.Record) sinks.Stream { return sinks.Stream{} },
		Sender:  func(*record.Record) string { return "" },
	}
	for name, tc := range map[string]struct {
		able     sinks.Abilities
		settings Settings
		want     bool
	}{
		"no order":             {sinks.Abilities{}, Settings{}, false},
		"one sender":           {sinks.Abilities{InOrder: true}, Settings{}, true},
		"a hub":                {hub, Settings{}, false},
		"a hub with one batch": {hub, Settings{MaxInFlight: 1}, true},
	} {
		if got := NewPlan(tc.able, tc.settings).SmallBatches; got != tc.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
