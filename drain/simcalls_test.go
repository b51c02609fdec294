package drain_test

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/sinks"
)

// askingHubSink is a hub that asks for order at times.
type askingHubSink struct {
	*simSink
	asksForOrder *atomic.Bool
}

func (s askingHubSink) Abilities() sinks.Abilities {
	a := s.simSink.Abilities()
	a.NeedsOrder = s.asksForOrder.Load
	return a
}

// checkedSink judges each call of one drain as it starts: by a pause, by the rate limits and by a hub's order.
type checkedSink struct {
	askingHubSink
	m *mixed

	rateOpensAt time.Time // guarded by the endpoint's mutex
}

func (s *checkedSink) Deliver(ctx context.Context, b sinks.Batch) []sinks.Outcome {
	if s.m.paused.Load() {
		s.m.fail("paused", "record %d was sent during a pause", numberOf(&b.Records[0]))
	}
	s.m.locked(func() {
		s.checkRateLocked(b)
		s.checkOrderLocked(b)
	})
	return s.simSink.Deliver(ctx, b)
}

// checkRateLocked checks that the limits have had time for all earlier calls.
func (s *checkedSink) checkRateLocked(b sinks.Batch) {
	const timerLag = 2 * ms // a call makes up for that much of a late start
	now := time.Now()
	if early := s.rateOpensAt.Sub(now); early > timerLag {
		s.m.fail("limits", "record %d was sent %v before the rate limits allowed it", numberOf(&b.Records[0]), early)
	}
	requests, bytes := 1, 0
	if s.concurrency > 0 {
		requests = len(b.Records)
	}
	for i := range b.Records {
		bytes += len(b.Records[i].Payload)
	}
	limits := s.m.opts
	cost := max(
		timeAtRate(requests, limits.RequestRateLimit),
		timeAtRate(len(b.Records), float64(limits.RateLimit)),
		timeAtRate(bytes, float64(limits.ByteRateLimit)),
	)
	if s.rateOpensAt.Before(now) {
		s.rateOpensAt = now
	}
	s.rateOpensAt = s.rateOpensAt.Add(cost)
}

func timeAtRate(amount int, perSecond float64) time.Duration {
	if perSecond == 0 {
		return 0
	}
	return time.Duration(float64(amount) / perSecond * float64(time.Second))
}

// checkOrderLocked checks that a call overtakes no record while a hub asks for order. A failing request may be
// overtaken, so the endpoint must have no trouble other than being unreachable.
func (s *checkedSink) checkOrderLocked(b sinks.Batch) {
	m := s.m
	if !m.hubAsksForOrder.Load() || len(m.bad) > 0 || m.flakes {
		return
	}
	first := numberOf(&b.Records[0])
	overtaken := slices.IndexFunc(m.e.records[:first], func(r *simRecord) bool {
		return r.shard == b.Shard && r.accepted == 0 && !r.givenUp && !m.mayBeGivenUp(r)
	})
	if overtaken >= 0 {
		m.fail("order", "record %d was sent before %d, although the hub asks for order", first, overtaken)
	}
	m.counts["checks: a hub's order"]++
}
