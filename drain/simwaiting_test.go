package drain_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/sinks"
)

// longestDelay returns the longest time from push to arrival of the good records from a number on.
func (s *sim) longestDelay(from int) (longest time.Duration) {
	s.locked(func() {
		for _, r := range s.e.records[from:] {
			arrived := r.arrived
			if r.accepted == 0 {
				arrived = time.Now()
			}
			if r.bad == nil {
				longest = max(longest, arrived.Sub(r.pushed))
			}
		}
	})
	return longest
}

// eachSecond pushes a good record every second.
func (s *sim) eachSecond(length time.Duration) {
	for range length / time.Second {
		s.push(0, "small", nil)
		s.wait(time.Second)
	}
}

// unorderedSink is the HTTP format raw with a concurrency of 1.
type unorderedSink struct{ *simSink }

func withoutOrder(s *simSink) sinks.Sink { return unorderedSink{s} }

func (s unorderedSink) Abilities() sinks.Abilities {
	a := s.simSink.Abilities()
	a.InOrder = false
	return a
}

// A request times out after 30 s. The record's own retries take the only request too, so they must be rare.
func TestAHangingRecordIsOvertakenAfterOneTimeout(t *testing.T) {
	oneBatch := drain.Options{MaxInFlight: 1}
	for name, tc := range map[string]struct {
		simConfig
		keyed    bool
		burst    []*simAnswer
		timeouts int
	}{
		"requests":               {simConfig{concurrency: 1}, false, []*simAnswer{&simHang}, 1},
		"requests with a key":    {simConfig{concurrency: 1}, true, []*simAnswer{&simHang}, 1},
		"requests without order": {simConfig{concurrency: 1, wrap: withoutOrder}, false, []*simAnswer{&simHang}, 1},
		"batches":                {simConfig{opts: oneBatch}, false, []*simAnswer{&simHang}, 1},
		"within a batch":         {simConfig{opts: oneBatch}, false, slices.Insert(records(20, nil), 7, &simHang), 2},
		"within a large batch":   {simConfig{opts: oneBatch}, false, slices.Insert(records(900, nil), 700, &simHang), 3},
	} {
		t.Run(name, func(t *testing.T) {
			deterministically(t, func(t *testing.T) {
				c, e := tc.simConfig, &simEndpoint{latency: 20 * ms}
				c.shards = 1
				if tc.keyed {
					withKeys(&c, e, func(n int) int { return 1 + n })
				}
				s := startSim(t, 1, c, e)
				s.eachSecond(3 * time.Second)
				hanging := len(s.positions) + slices.Index(tc.burst, &simHang)
				s.push(0, "small", tc.burst...)
				s.wait(time.Second)
				s.eachSecond(10 * time.Minute)
				limit := time.Duration(tc.timeouts)*30*time.Second + 3*time.Second
				if delay := s.longestDelay(0); delay > limit {
					s.fail("overtaking", "a good record took %v, want at most %v", delay, limit)
				}
				if sent := s.e.records[hanging].sent; sent > tc.timeouts+4 {
					s.fail("overtaking", "the record has taken the only request %d times in ten minutes", sent)
				}
				if s.e.most > 1 {
					s.fail("limits", "%d requests were in flight", s.e.most)
				}
				s.wantInOrder(func(n int) bool { return s.e.records[n].accepted > 0 && !tc.keyed })
				s.repair(hanging)
				s.drain.RetryNow()
				s.wantAllOnce()
			})
		})
	}
}

func TestAHangingRecordIsNotOvertakenInStrictOrder(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		c := simConfig{shards: 1, concurrency: 1, opts: drain.Options{NeverOvertake: true}}
		s := startSim(t, 1, c, &simEndpoint{latency: 20 * ms})
		s.push(0, "small", nil, &simHang)
		s.eachSecond(5 * time.Minute)
		s.repair(1)
		s.wantAllOnce()
		s.wantInOrder(func(int) bool { return true })
	})
}

// Records that are refused for a while and then accepted make the endpoint look as if it failed at random.
func TestARefusedRecordIsNotResentInAStorm(t *testing.T) {
	testtier.Measurement(t)
	testtier.Extended(t)
	for _, answer := range []*simAnswer{&sim400, &sim404, &sim500} {
		for _, concurrency := range []int{1, 16} {
			t.Run(fmt.Sprint(answer.name, ",concurrency=", concurrency), func(t *testing.T) {
				deterministically(t, func(t *testing.T) {
					s := startSim(t, 1, simConfig{shards: 1, concurrency: concurrency}, &simEndpoint{latency: 2 * ms})
					for round := range 20 {
						refused := len(s.positions)
						s.push(0, "small", answer, answer, answer)
						s.trickle(20, time.Duration(1+round%5)*time.Second)
						for n := range 3 {
							s.repair(refused + n)
						}
						s.trickle(10, 300*ms)
					}
					if n, most := s.mostSentWithin(5 * time.Second); most >= 50 {
						s.fail("storm", "record %d was sent %d times in 5 s", n, most)
					}
				})
			})
		}
	}
}

func (s *sim) mostSentWithin(window time.Duration) (record, most int) {
	recent := map[int][]time.Time{}
	for _, q := range s.requests() {
		for _, n := range q.records {
			recent[n] = slices.DeleteFunc(append(recent[n], q.at), func(at time.Time) bool { return q.at.Sub(at) > window })
			if len(recent[n]) > most {
				record, most = n, len(recent[n])
			}
		}
	}
	return record, most
}

// earlyRetries counts the requests for a key that came before the end of a window in which it had been refused.
func (s *tenants) earlyRetries(key int, window time.Duration) (early int) {
	var pausedTill time.Time
	for _, q := range s.requests() {
		if !slices.ContainsFunc(q.records, func(n int) bool { return s.e.keyOf(n) == key }) {
			continue
		}
		if q.at.Before(pausedTill) {
			early++
		}
		if !q.accepted {
			pausedTill = q.at.Truncate(window).Add(window)
		}
	}
	return early
}

func TestARetryAfterPausesOnlyItsKey(t *testing.T) {
	testtier.Measurement(t)
	testtier.Extended(t)
	for name, tc := range map[string]struct {
		concurrency, keys, records int
		payload                    string
	}{
		"one key":     {1024, 1, 500, "small"},
		"eight keys":  {1024, 8, 100, "small"},
		"one request": {1, 1, 500, "small"},
		"batches":     {0, 1, 5000, "small"},
		"spilled":     {1024, 1, 640, string(make([]byte, 64<<10))},
	} {
		t.Run(name, func(t *testing.T) {
			deterministically(t, func(t *testing.T) {
				quota := &simKeyQuota{requests: map[int]int{}, window: time.Minute, retryAfter: true}
				c := simConfig{concurrency: tc.concurrency, opts: drain.Options{RetryAfterScope: "key", BatchRecords: 50}}
				s := startTenants(t, 1, c, &simEndpoint{latency: 20 * ms, keyQuota: quota})
				for key := 1; key <= tc.keys; key++ {
					s.locked(func() { quota.requests[key] = 20 })
					s.pushKeys(tc.payload, nil, slices.Repeat([]int{key}, tc.records)...)
				}
				s.wait(5 * time.Second)
				s.traffic(130*time.Second, 1, nil)
				s.wantQuietKeysWithin(2 * time.Second)
				if early := s.earlyRetries(1, time.Minute); early > 0 {
					s.fail("Retry-After", "%d requests came too early", early)
				}
				if s.drain.KeyStats().PausesOthers {
					t.Error("the statistics say that one key pauses the others")
				}
				s.wantAllWithin(time.Hour)
			})
		})
	}
}

func TestARetryAfterForManyKeysPausesTheSink(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		told := sim429
		told.RetryAfter = time.Minute
		c := simConfig{concurrency: 1024, opts: drain.Options{RetryAfterScope: "key"}}
		s := startTenants(t, 1, c, &simEndpoint{latency: 20 * ms})
		s.traffic(time.Second, 1, nil)
		before := len(s.requests())
		s.locked(func() { s.e.outage = &told })
		s.traffic(50*time.Second, 1, nil)
		if n := len(s.requests()) - before; n > 16 {
			s.fail("Retry-After", "%d requests came during the pause", n)
		}
		s.locked(func() { s.e.outage = nil })
		s.wantAllWithin(2 * time.Minute)
	})
}

func TestTheStatisticsShowThatOneKeyPausesTheOthers(t *testing.T) {
	for name, want := range map[string]bool{"one key": true, "all keys": false} {
		t.Run(name, func(t *testing.T) {
			deterministically(t, func(t *testing.T) {
				e := &simEndpoint{latency: 20 * ms}
				if want {
					e.keyQuota = &simKeyQuota{requests: map[int]int{1: 5}, window: 5 * time.Second, retryAfter: true}
				} else {
					e.server = &simServer{quota: 10, burst: 10, overQuota: &simLater}
				}
				s := startTenants(t, 1, simConfig{concurrency: 1024}, e)
				s.traffic(30*time.Second, 1, func() int { return 1 })
				if got := s.drain.KeyStats().PausesOthers; got != want {
					t.Errorf("PausesOthers is %v", got)
				}
			})
		})
	}
}

// The refusal makes the lane back off, and only a probe can then show that the endpoint works.
func TestAHangingRecordDoesNotKeepARefusedOneInTheWay(t *testing.T) {
	for _, answer := range []*simAnswer{&sim400, &sim429, &sim500} {
		t.Run(answer.name, func(t *testing.T) {
			for seed := range uint64(10) {
				deterministically(t, func(t *testing.T) {
					s := startSim(t, seed, simConfig{shards: 1, concurrency: 16}, &simEndpoint{latency: 200 * ms})
					s.eachSecond(3 * time.Second)
					s.push(0, "small", &simHang)
					s.wait(time.Second)
					s.push(0, "small", answer)
					s.wait(time.Duration(seed) * 500 * ms)
					s.trickle(10, 20*time.Second)
					if delay := s.longestDelay(0); delay > 11*time.Second {
						s.fail("overtaking", "seed %d: a good record took %v, but a failure is transient for only 10 s", seed, delay)
					}
				})
			}
		})
	}
}
