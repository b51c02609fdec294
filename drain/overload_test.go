package drain

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/sinks"
)

// limited is an endpoint with a token bucket of capacity records per second and the given burst. It
// returns 429 above that limit.
type limited struct {
	single          bool
	capacity, burst float64
	latency         time.Duration

	mu       sync.Mutex
	up       bool
	level    float64
	last     time.Time
	taken    int // records
	requests int
	refused  int // requests
}

func (e *limited) Abilities() sinks.Abilities { return sinks.Abilities{OneByOne: e.single} }
func (e *limited) Close() error               { return nil }

// take handles one request of n records.
func (e *limited) take(n int) sinks.Outcome {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.up {
		return sinks.Outcome{Verdict: sinks.Retry, Reason: "connection refused", Unsent: true}
	}
	now := time.Now()
	e.level = min(e.burst, e.level+e.capacity*now.Sub(e.last).Seconds())
	e.last = now
	e.requests++
	if float64(n) > e.level+1e-6 {
		e.refused++
		return fails(sinks.Retry, 429)
	}
	e.level -= float64(n)
	e.taken += n
	return delivered
}

func (e *limited) Deliver(_ context.Context, b sinks.Batch) []sinks.Outcome {
	if !e.single {
		o := e.take(len(b.Records))
		<-time.After(e.latency)
		return sinks.Same(len(b.Records), o)
	}
	out := make([]sinks.Outcome, len(b.Records))
	for i := 0; i < len(out); i += 64 { // the HTTP sink's concurrency
		stop := false
		for j := i; j < min(i+64, len(out)); j++ {
			out[j] = e.take(1)
			stop = stop || out[j].Verdict != sinks.Delivered
		}
		<-time.After(e.latency)
		for j := i + 64; stop && j < len(out); j++ {
			out[j] = sinks.Outcome{Verdict: sinks.Retry, Status: 429, Reason: "not sent", Unsent: true}
		}
		if stop {
			break
		}
	}
	return out
}

// counts returns the endpoint's counters.
func (e *limited) counts() (taken, requests, refused int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.taken, e.requests, e.refused
}

// After an outage, throughput quickly approaches the endpoint's capacity, and less than half of the
// requests are throttled from then on. The pace counts requests, so a batch
// of 2 records here models a batch of 1,000 at 500 times the capacity.
func TestDeliveryCatchesUpAfterAnOutage(t *testing.T) {
	testtier.Full(t)
	t.Parallel()
	const single, batches = true, false
	for _, tc := range []struct {
		single   bool
		capacity float64 // records per second
		burst    float64 // in seconds of capacity
		latency  time.Duration
		inFlight int
	}{
		{single, 50, 0.1, 20 * time.Millisecond, 1},
		{single, 50, 1, 2 * time.Millisecond, 4},
		{single, 1000, 0.1, 20 * time.Millisecond, 4},
		{single, 1000, 1, 20 * time.Millisecond, 16},
		{single, 2000, 0.1, 2 * time.Millisecond, 4},
		{batches, 40, 0.1, 2 * time.Millisecond, 1},
		{batches, 40, 1, 2 * time.Millisecond, 4},
		{batches, 40, 0.1, 200 * time.Millisecond, 16},
		{batches, 40, 1, 200 * time.Millisecond, 16},
		{batches, 40, 0.1, 500 * time.Millisecond, 16},
		{batches, 200, 1, 20 * time.Millisecond, 4},
		{batches, 1000, 0.1, 2 * time.Millisecond, 4},
		{batches, 1000, 1, 20 * time.Millisecond, 16},
	} {
		name := fmt.Sprintf("single %v, %v a second, burst of %v s, latency %v, %d in flight", tc.single,
			tc.capacity, tc.burst, tc.latency, tc.inFlight)
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				batch, least := 2, 2.0 // least is the minimum burst
				if tc.single {
					batch, least = 1000, 10
				}
				e := &limited{
					single: tc.single, capacity: tc.capacity, burst: max(tc.capacity*tc.burst, least),
					latency: tc.latency,
				}
				catchUp(t, e, batch, tc.inFlight)
			})
		})
	}
}

func catchUp(t *testing.T, e *limited, batch, inFlight int) {
	b := newFixture(t)
	payloads := numbered(0, 1000)
	for range int(e.capacity*22)/1000 + 2 {
		b.push(0, payloads...)
	}
	b.run(e, Options{BatchRecords: batch, MaxInFlight: inFlight})
	advance(time.Hour)
	e.mu.Lock()
	e.up, e.last, e.level = true, time.Now(), e.burst
	e.mu.Unlock()
	for { // until the first success
		if n, _, _ := e.counts(); n > 0 {
			break
		}
		advance(10 * time.Millisecond)
	}
	advance(10 * time.Second)
	before, earlier, refusedEarlier := e.counts()
	advance(10 * time.Second)
	taken, requests, refused := e.counts()
	goodput := float64(taken-before) / (10 * e.capacity)
	share := float64(refused-refusedEarlier) / float64(requests-earlier)
	t.Logf("goodput after 10 s %.1f %%, refused %.2f %% of %d requests", 100*goodput, 100*share, requests)
	if goodput < 0.7 || share > 0.5 {
		t.Errorf("throughput 10 s after the outage is %.1f%% of capacity, want 70%%; %.2f%% of %d requests were "+
			"throttled, want at most 50%%", 100*goodput, 100*share, requests)
	}
	b.close()
}
