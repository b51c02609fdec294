package drain_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/sinks"
)

// Each of these cases fails without the heuristic that its comment names.

// awaitAll waits for the good records, and returns the result from now on.
func (s *sim) awaitAll(limit time.Duration) simResult {
	s.t.Helper()
	began := time.Now()
	if !s.until(limit, func() bool { return len(s.missing()) == 0 }) {
		s.fail("live", "%d good records are missing after %v", len(s.missing()), limit)
	}
	return s.resultSince(began)
}

// startBacklog starts a sender with default settings, one request for each record, and n records.
func startBacklog(t *testing.T, seed uint64, n int, e *simEndpoint) *sim {
	s := startSim(t, seed, simConfig{shards: 1, concurrency: 1024}, e)
	s.push(0, "small", records(n, nil)...)
	return s
}

func (s *sim) wantParkedAtMost(most int) {
	s.t.Helper()
	if n := s.everParked(); n > most {
		s.fail("blame", "%d records were parked, want at most %d", n, most)
	}
}

// The retry queue's rest after a timeout.
func TestHangingLettersLeaveTimeForNewRecords(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		s := startSim(t, 1, simConfig{shards: 1, concurrency: 1}, &simEndpoint{latency: 30 * ms})
		s.push(0, "small", slices.Repeat([]*simAnswer{&simHang, nil}, 8)...)
		s.awaitAll(2 * time.Hour)
		for range 100 {
			s.push(0, "small", nil)
			s.wait(3 * time.Second)
		}
		s.awaitAll(time.Minute)
	})
}

// lane.Findings.OutageEnded.
func TestAllStreamsResumeTogetherAfterAnOutage(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		const tenants = 6
		e := &simEndpoint{latency: 30 * ms, tenants: tenants, run: 1, outage: &sim404}
		s := startSim(t, 1, simConfig{shards: 1}, e)
		s.push(0, "small", records(tenants, nil)...)
		s.wait(100 * time.Second)
		s.locked(func() { e.outage = nil })
		s.until(time.Minute, func() bool { return len(s.missing()) < tenants })
		s.awaitAll(time.Second)
	})
}

// schedule.Queue.AcceptedElsewhere.
func TestASuccessOfAnotherShardRetriesParkedRecords(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		e := &simEndpoint{latency: 30 * ms, outage: &sim400}
		s := startSim(t, 1, simConfig{shards: 2, concurrency: 8}, e)
		s.push(0, "small", records(3, nil)...)
		s.wait(20 * time.Minute)
		s.locked(func() { e.outage = nil })
		s.push(1, "small", nil)
		s.awaitAll(time.Second)
	})
}

// The turns of send.Pacer.
func TestABusyShardDoesNotTakeEveryPermit(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		const backlog = 200
		s := startSim(t, 1, simConfig{shards: 2, concurrency: 2}, &simEndpoint{latency: 100 * ms})
		s.push(0, "small", records(backlog, nil)...)
		s.wait(time.Second)
		s.push(1, "small", nil)
		s.wait(time.Second)
		if slices.Contains(s.missing(), backlog) {
			s.fail("pace", "the record of the quiet shard has not arrived")
		}
	})
}

// blame.Prober.Failed skips the nearest records once probes are slow.
func TestProbesLeaveARunOfHangingRecords(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		const good = 40
		s := startSim(t, 1, simConfig{shards: 1, concurrency: 1}, &simEndpoint{latency: 30 * ms})
		s.push(0, "small", slices.Concat(records(20, &simHang), records(good, nil), records(1, &simHang))...)
		if !s.until(10*time.Minute, func() bool { return len(s.missing()) < good }) {
			s.fail("live", "no probe has found a good record")
		}
	})
}

// blame's passedThrottled.
func TestAnOutageWith503IsNotBlamedOnASuspect(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		e := &simEndpoint{latency: 30 * ms}
		s := startSim(t, 1, simConfig{shards: 1, concurrency: 1}, e)
		s.push(0, "small", slices.Concat(records(1, &sim500), records(63, nil))...)
		failedAfterAProbe := func() bool {
			requests := s.requests()
			return s.confirmed() > 0 && !requests[len(requests)-1].accepted
		}
		for end := time.Now().Add(time.Minute); !failedAfterAProbe(); s.wait(10 * ms) {
			if time.Now().After(end) {
				t.Fatal("the first record has not become suspect")
			}
		}
		s.locked(func() { e.outage = &sim503 })
		s.wait(2 * time.Minute)
		s.wantParkedAtMost(0)
	})
}

// blame's sureAfter.
func TestOneBadRecordDoesNotMakeRandomErrorsSuspect(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		e := &simEndpoint{latency: 30 * ms}
		s := startSim(t, 1, simConfig{shards: 1, concurrency: 8}, e)
		s.push(0, "small", &sim500)
		for range 10 {
			s.push(0, "small", nil)
			s.wait(time.Second)
		}
		s.locked(func() { e.flaky = 0.05 })
		s.push(0, "small", records(150, nil)...)
		s.awaitAll(time.Minute)
		s.wantParkedAtMost(1)
	})
}

// pace's lowRounds.
func TestConcurrencyDoublesOnceAQueueIsGone(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		e := &simEndpoint{latency: ms, server: &simServer{workers: 1, work: 500 * ms}}
		s := startBacklog(t, 1, 1200, e)
		s.wait(30 * time.Second)
		s.locked(func() { e.server = &simServer{work: 500 * ms} })
		s.awaitAll(35 * time.Second)
	})
}

// The cost of errors in pace's concurrency.
func TestErrorsFromOverloadLimitTheConcurrency(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		server := &simServer{refuses: 30, sickness: &sim500, work: 200 * ms, spread: 0.3}
		s := startBacklog(t, 1, 800, &simEndpoint{latency: 100 * ms, server: server})
		if refusals := s.awaitAll(time.Minute).refusals; refusals > 100 {
			s.fail("pace", "%.0f errors for 100 records, want at most 100", refusals)
		}
	})
}

// The quota's even spacing before its first cut, and the throttle's maybeChance.
func TestASlowEndpointWithASmallBurst(t *testing.T) {
	checkResults(t, func(t *testing.T, seed uint64) simResult {
		server := &simServer{quota: 50, burst: 2, overQuota: &sim429, work: 500 * ms}
		return startBacklog(t, seed, 300, &simEndpoint{latency: ms, server: server}).awaitAll(time.Minute)
	})
}

// bulkSink gets an answer for each record of a batch, as from a bulk API.
type bulkSink struct{ *simSink }

func (s bulkSink) Deliver(ctx context.Context, b sinks.Batch) (out []sinks.Outcome) {
	for i := range b.Records {
		out = append(out, s.request(ctx, b, b.Records[i:i+1])...)
	}
	return out
}

// The quota's count of partly accepted calls.
func TestBatchesThatAreThrottledInPart(t *testing.T) {
	checkResults(t, func(t *testing.T, seed uint64) simResult {
		config := simConfig{shards: 1, opts: drain.Options{BatchRecords: 10}}
		config.wrap = func(s *simSink) sinks.Sink { return bulkSink{s} }
		s := startSim(t, seed, config, &simEndpoint{latency: 10 * ms, flaky: 0.2, flake: &sim429})
		s.push(0, "small", records(1000, nil)...)
		return s.awaitAll(time.Hour)
	})
}

// The quota's doubts.
func TestAFewSendersDoNotTakeTheirQuotaForRandom(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		server := &simServer{quota: 30, burst: 15, overQuota: &sim429, work: 30 * ms, shared: new(sync.Mutex)}
		began := time.Now()
		var all []*sim
		for i := range uint64(6) {
			all = append(all, startBacklog(t, 100+i, 1000, &simEndpoint{latency: ms, server: server}))
		}
		all[0].wait(time.Minute)
		if refusals := resultOf(began, all...).refusals; refusals > 100 {
			t.Errorf("%.0f refusals for 100 records, want at most 100", refusals)
		}
	})
}

// The quota's plausibleFactor. To one sender among very many, an exhausted quota refuses the same share at any rate.
func TestASenderStaysSlowWhileMostRequestsGet429(t *testing.T) {
	const senders, seconds = 5, 180
	requests := 0
	for seed := range uint64(senders) {
		deterministically(t, func(t *testing.T) {
			s := startBacklog(t, seed, 2000, &simEndpoint{latency: 30 * ms, flaky: 0.65, flake: &sim429})
			s.wait(seconds * time.Second)
			requests += len(s.requests())
		})
	}
	if rate := requests / (senders * seconds); rate > 8 {
		t.Errorf("%d requests a second, want at most 8", rate)
	}
}
