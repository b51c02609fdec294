package drain_test

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/sinks"
)

// startWebhooks returns a sim with the settings of the webhook starter, which has delivered one event.
func startWebhooks(t *testing.T, onArrival bool) *sim {
	c := simConfig{concurrency: 32, shards: 1, opts: drain.Options{TryOnArrival: onArrival}}
	e := &simEndpoint{latency: 50 * ms}
	withKeys(&c, e, func(n int) int { return n + 1 })
	s := startSim(t, 1, c, e)
	s.push(0, "small", nil)
	s.wait(time.Second)
	return s
}

func TestABurstOfRefusalsDelaysNoGoodEvent(t *testing.T) {
	retried400 := answers(sinks.Retry, 400)
	for name, tc := range map[string]struct {
		answer        *simAnswer
		events, bytes int
		afterOutage   bool
	}{
		"500":               {answer: &sim500, events: 300},
		"400, retried":      {answer: &retried400, events: 300},
		"400":               {answer: &sim400, events: 300},
		"404":               {answer: &sim404, events: 300},
		"after an outage":   {answer: &sim500, events: 300, afterOutage: true},
		"beyond the window": {answer: &sim500, events: testtier.Size(300, 3000), bytes: 20 << 10},
	} {
		t.Run(name, func(t *testing.T) {
			deterministically(t, func(t *testing.T) {
				s := startWebhooks(t, true)
				if tc.afterOutage {
					s.locked(func() { s.e.outage = &sim504 })
					s.push(0, "small", records(50, tc.answer)...)
					s.wait(time.Minute)
					s.locked(func() { s.e.outage = nil })
					s.wait(10 * time.Second)
				}
				for n := 1; n <= tc.events; n++ {
					answer := tc.answer
					if n%(tc.events/3) == 0 || n < 100 && n%20 == 0 {
						answer = nil
					}
					s.push(0, strings.Repeat("x", tc.bytes), answer)
					s.wait(20 * ms)
				}
				s.wantAllWithin(5 * time.Minute)
				s.checkSafe()
				var longest time.Duration
				for _, r := range s.e.records {
					longest = max(longest, r.arrived.Sub(r.pushed))
				}
				t.Logf("longest delay %v, %d requests", longest, len(s.requests()))
				if longest > time.Second {
					t.Errorf("a good event took %v", longest)
				}
			})
		})
	}
}

// The refused records that are kept fill a small window, so the next one is never read for a first attempt.
func TestRefusalsThatFillTheWindowHoldNoGoodEvent(t *testing.T) {
	for _, answer := range []*simAnswer{&sim500, &sim404} {
		t.Run(answer.name, func(t *testing.T) {
			deterministically(t, func(t *testing.T) {
				c := simConfig{concurrency: 1, opts: drain.Options{TryOnArrival: true, BatchRecords: 3, MaxInFlight: 1}}
				const noKey = 0
				s := startKeyed(t, 1, c, 30*ms, noKey, noKey, noKey, noKey, noKey, noKey)
				s.push(0, "small", records(6, answer)...)
				s.push(0, "small", records(5, nil)...)
				s.wantAllWithin(5 * time.Minute)
				s.checkSafe()
			})
		})
	}
}

// outageEvents arrive during an outage, one each second.
const outageEvents = 600

// requestsInOutage returns how many requests an endpoint gets while it gives one answer to everything.
func requestsInOutage(t *testing.T, answer simAnswer, onArrival bool) (requests int) {
	deterministically(t, func(t *testing.T) {
		s := startWebhooks(t, onArrival)
		s.locked(func() { s.e.outage = &answer })
		for range outageEvents {
			s.push(0, "small", nil)
			s.wait(time.Second)
		}
		requests = len(s.requests()) - 1
		s.locked(func() { s.e.outage = nil })
		ended := time.Now()
		s.wantAllWithin(3 * time.Minute)
		t.Logf("%s, try_on_arrival = %v: %d requests, %d parked, all delivered %v after the outage", answer.name,
			onArrival, requests, s.everParked(), time.Since(ended).Round(time.Second))
	})
	return requests
}

func TestTryingOnArrivalCostsAFailingApplicationLittle(t *testing.T) {
	testtier.Measurement(t)
	testtier.Extended(t)
	without := requestsInOutage(t, sim500, false)
	with := requestsInOutage(t, sim500, true)
	// The log and the dead-letter queue each retry with a backoff.
	if limit := outageEvents + 2*without; with < outageEvents || with > limit {
		t.Errorf("%d requests, want %d to %d", with, outageEvents, limit)
	}
}

func TestTryingOnArrivalChangesNothingInAnOutage(t *testing.T) {
	testtier.Measurement(t)
	testtier.Extended(t)
	for _, answer := range []simAnswer{simRefused, simReset, simHang, sim429, answers(sinks.Retry, 502), sim503, sim504} {
		without := requestsInOutage(t, answer, false)
		if with := requestsInOutage(t, answer, true); with != without {
			t.Errorf("%s: %d requests, and %d without the setting", answer.name, with, without)
		}
	}
}
