package drain_test

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-agent/weir/sinks"
)

// changingSink keeps the order within a call only at times, as a weida sink whose hubs have several versions.
type changingSink struct {
	*simSink
	t          *testing.T
	keepsOrder func() bool
}

func (s changingSink) Abilities() sinks.Abilities {
	a := s.simSink.Abilities()
	a.KeepsOrderNow = s.keepsOrder
	return a
}

func (s changingSink) Deliver(ctx context.Context, b sinks.Batch) []sinks.Outcome {
	keys := map[int]bool{}
	for i := range b.Records {
		keys[s.e.keyOf(numberOf(&b.Records[i]))] = true
	}
	if len(keys) < len(b.Records) && !b.KeepOrder {
		s.t.Error("a call without KeepOrder has two records of a key")
	}
	out := sinks.Same(len(b.Records), sinks.Outcome{Verdict: sinks.Retry, Unsent: true, Reason: "not sent"})
	if b.KeepOrder && !s.keepsOrder() {
		b.Records = b.Records[:1]
	}
	copy(out, s.simSink.Deliver(ctx, b))
	return out
}

func startChanging(t *testing.T, seed uint64, keepsOrder func() bool) *sim {
	config := simConfig{wrap: func(s *simSink) sinks.Sink { return changingSink{s, t, keepsOrder} }}
	return startKeyed(t, seed, config, 30*ms, slices.Repeat([]int{1, 2, 3, 4, 5, 6, 7, 8, 9, 10}, 20)...)
}

func TestKeysShareCallsWhileTheSinkDoesNotKeepOrder(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		s := startChanging(t, 1, func() bool { return false })
		s.push(0, "small", records(200, nil)...)
		s.wantAllWithin(time.Minute)
		if n := len(s.requests()); n != 20 {
			t.Errorf("%d requests, want 20 with a record of each key", n)
		}
	})
}

func TestKeysStayInOrderWhileTheSinksAbilityChanges(t *testing.T) {
	for seed := range uint64(20) {
		deterministically(t, func(t *testing.T) {
			var asked atomic.Uint64
			s := startChanging(t, seed, func() bool { return rand.NewPCG(seed, asked.Add(1)).Uint64()%2 == 0 })
			s.push(0, "small", slices.Concat(records(1, &sim500), records(199, nil))...)
			s.wait(time.Minute)
			s.repair(0)
			s.wantAllWithin(time.Hour)
		})
	}
}
