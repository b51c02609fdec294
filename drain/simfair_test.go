package drain_test

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/internal/test/testtier"
)

// simKeyQuota accepts a number of requests of each key in a fixed window.
type simKeyQuota struct {
	requests   map[int]int // by key; other keys have no limit
	window     time.Duration
	retryAfter bool

	ends time.Time
	used map[int]int
	// firstPauses, unless it is nil, gets the end of the first pause of the sink that each key has caused.
	firstPauses map[int]time.Time
}

// furtherPauses returns for how long keys that had never been refused have paused the sink, after the window in which
// a record was pushed and before it arrived. The drain cannot tell such keys from quiet ones. The first key of all is
// left out, because every record is allowed one pause.
func (q *simKeyQuota) furtherPauses(pushed, arrived time.Time) (total time.Duration) {
	if q == nil {
		return 0
	}
	ends := slices.SortedFunc(maps.Values(q.firstPauses), time.Time.Compare)
	ends = slices.CompactFunc(ends, time.Time.Equal)
	for i, end := range ends {
		isInLaterWindow := end.Add(-q.window).After(pushed)
		if i > 0 && isInLaterWindow && !end.After(arrived) {
			total += q.window
		}
	}
	return total
}

func (q *simKeyQuota) answer(numbers []int, keyOf func(int) int, now time.Time) *simAnswer {
	if !now.Before(q.ends) {
		q.ends = now.Truncate(q.window).Add(q.window)
		q.used = map[int]int{}
	}
	keys := map[int]bool{}
	for _, n := range numbers {
		keys[keyOf(n)] = true
	}
	for key := range keys {
		if limit, ok := q.requests[key]; ok && q.used[key] >= limit {
			refusal := sim429
			if q.retryAfter {
				refusal.RetryAfter = q.ends.Sub(now)
			}
			if q.firstPauses != nil {
				q.firstPauses[key] = cmp.Or(q.firstPauses[key], q.ends)
			}
			return &refusal
		}
	}
	for key := range keys {
		q.used[key]++
	}
	return nil
}

// Keys from firstQuietKey on have few records, and nothing is wrong with them.
const firstQuietKey = 1000

// tenants is a sim whose test chooses the key of each record.
type tenants struct {
	*sim
	mu    sync.Mutex
	keys  []int
	quiet int // records of quiet keys
}

func startTenants(t *testing.T, seed uint64, c simConfig, e *simEndpoint) *tenants {
	s := new(tenants)
	c.shards = 1
	withKeys(&c, e, func(n int) int {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.keys[n]
	})
	s.sim = startSim(t, seed, c, e)
	return s
}

func (s *tenants) pushKeys(payload string, bad *simAnswer, keys ...int) {
	s.mu.Lock()
	s.keys = append(s.keys, keys...)
	s.mu.Unlock()
	s.push(0, payload, records(len(keys), bad)...)
}

func (s *tenants) quietKey() int {
	s.quiet++
	return firstQuietKey + s.quiet%200
}

// traffic pushes, ten times a second, that many pairs of a quiet key's record and one of noisy, which may be nil.
func (s *tenants) traffic(length time.Duration, pairs int, noisy func() int) {
	for range length / (100 * ms) {
		var keys []int
		for range pairs {
			keys = append(keys, s.quietKey())
			if noisy != nil {
				keys = append(keys, noisy())
			}
		}
		s.pushKeys("small", nil, keys...)
		s.wait(100 * ms)
	}
}

// importLarge pushes more of key 1 than the window holds, and returns the number of records.
func (s *tenants) importLarge() int {
	const n = 640
	large := strings.Repeat("x", 64<<10)
	for range n / 10 {
		s.pushKeys(large, nil, slices.Repeat([]int{1}, 10)...)
	}
	return n
}

func (s *tenants) wantQuietKeysWithin(limit time.Duration) {
	s.t.Helper()
	s.wait(limit)
	var late []int
	s.locked(func() {
		for n, r := range s.e.records {
			inTime := r.accepted > 0 && r.arrived.Sub(r.pushed) <= limit+s.e.keyQuota.furtherPauses(r.pushed, r.arrived)
			if s.e.keyOf(n) >= firstQuietKey && !inTime {
				late = append(late, n)
			}
		}
	})
	if len(late) > 0 {
		first := s.e.records[late[0]]
		s.fail("fair", "%d of %d records of quiet keys took over %v; record %d from %s to %s", len(late), s.quiet, limit,
			late[0], clock(first.pushed), clock(first.arrived))
	}
	s.checkKeyOrder(false)
}

func (s *sim) wantNoNeedlessDuplicates() {
	s.t.Helper()
	s.locked(func() {
		for n, r := range s.e.records {
			if r.accepted > 1+r.excused {
				s.fail("no needless duplicates", "record %d arrived %d times", n, r.accepted)
			}
		}
	})
}

func (s *sim) restartCleanly() {
	s.halt()
	s.close()
	s.open()
	s.start()
}

// TestSimulationOfNoisyKeys draws skewed keys that are busy, over their quota, hanging or failing, among quiet ones.
func TestSimulationOfNoisyKeys(t *testing.T) {
	testtier.Measurement(t)
	testtier.Extended(t)
	t.Parallel()
	for n := range uint64(max(*histories, testtier.Size(5, 25))) {
		seed := *firstSeed + n
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			deterministically(t, func(t *testing.T) { runNoisyKeys(t, seed) })
		})
	}
}

func runNoisyKeys(t *testing.T, seed uint64) {
	r := rand.New(rand.NewPCG(seed, 7))
	e := &simEndpoint{latency: pick(r, 20*ms, 50*ms)}
	s := startTenants(t, seed, simConfig{concurrency: pick(r, 64, 1024)}, e)
	s.traffic(time.Second, 1, nil)

	trouble := []string{"busy", "quota", "quota with Retry-After", "hanging", "failing"}[seed%5]
	noisy, limit := pick(r, 1, 3, 8), 2*time.Second
	quota := &simKeyQuota{requests: map[int]int{}, window: pick(r, time.Second, 10*time.Second)}
	s.note("%d keys: %s; window %v, latency %v", noisy, trouble, quota.window, e.latency)
	for key := 1; key <= noisy; key++ {
		switch trouble {
		case "quota":
			quota.requests[key] = pick(r, 2, 20)
		case "quota with Retry-After":
			quota.requests[key] = pick(r, 2, 20)
			quota.retryAfter = true
			quota.firstPauses = map[int]time.Time{}
			limit = quota.window + 2*time.Second // it pauses the whole sink
		case "hanging":
			s.pushKeys("small", &simHang, key)
		case "failing":
			s.pushKeys("small", pick(r, &sim404, &sim429, &sim500, &sim503, &simReset), key)
		}
	}
	s.locked(func() { e.keyQuota = quota })
	skewed := rand.NewZipf(r, 1.5, 1, uint64(noisy-1))
	s.traffic(40*time.Second, pick(r, 1, 7), func() int { return 1 + int(skewed.Uint64()) })
	if quota.retryAfter {
		s.wait(time.Duration(noisy-1) * quota.window) // the most that furtherPauses can add
	}
	s.wantQuietKeysWithin(limit)

	s.locked(func() { e.keyQuota = nil })
	for n := range s.positions {
		s.repair(n)
	}
	for range 3 {
		pick(r, s.restartCleanly, func() { s.kill(nil) })()
		s.traffic(time.Second, 1, func() int { return 1 })
	}
	s.wantAllWithin(5 * time.Minute)
	s.wantNoNeedlessDuplicates()
}

func TestAnImportDelaysNoOtherKey(t *testing.T) {
	testtier.Measurement(t)
	testtier.Extended(t)
	for name, tc := range map[string]struct {
		simConfig
		first *simAnswer
	}{
		"raw":                    {simConfig: simConfig{concurrency: 1024}},
		"one request at a time":  {simConfig: simConfig{concurrency: 1}},
		"a rate limit":           {simConfig: simConfig{concurrency: 1024, opts: drain.Options{RequestRateLimit: 30}}},
		"batches":                {simConfig: simConfig{opts: drain.Options{BatchRecords: 2}}},
		"its first record hangs": {simConfig{concurrency: 1024}, &simHang},
	} {
		t.Run(name, func(t *testing.T) {
			deterministically(t, func(t *testing.T) {
				s := startTenants(t, 1, tc.simConfig, &simEndpoint{latency: 40 * ms})
				s.pushKeys("small", tc.first, 1)
				s.importLarge()
				s.traffic(5*time.Second, 1, nil)
				s.wantQuietKeysWithin(2 * time.Second)
				s.repair(0)
				s.wantAllWithin(time.Minute)
				s.wantNoNeedlessDuplicates()
				if n := s.everParked(); n > 0 {
					t.Errorf("%d records count as dead-lettered", n)
				}
			})
		})
	}
}

func TestStuckKeysDoNotDelayAKeyThatHasRecovered(t *testing.T) {
	told := sim429
	told.RetryAfter = time.Minute
	for name, answer := range map[string]*simAnswer{"Retry-After": &told, "hanging": &simHang} {
		t.Run(name, func(t *testing.T) {
			deterministically(t, func(t *testing.T) {
				s := startTenants(t, 1, simConfig{concurrency: 1024}, &simEndpoint{latency: 30 * ms})
				s.pushKeys("small", &sim429, 1, 2, 3, 4, 5, 6, 7, 8)
				s.traffic(time.Minute, 1, nil)
				s.locked(func() {
					for _, r := range s.e.records[:8] {
						r.bad = answer
					}
				})
				s.traffic(35*time.Second, 1, nil)
				first := len(s.positions)
				s.pushKeys("small", &sim500, 9)
				s.traffic(2*time.Second, 1, func() int { return 9 })
				if stuck := s.drain.KeyStats().Stuck; stuck != 9 {
					t.Fatalf("%d keys are stuck, want 9", stuck)
				}
				s.repair(first)
				s.traffic(8*time.Second, 1, nil)
				s.wantQuietKeysWithin(2 * time.Second)
				s.wantOnlyMissing()
			})
		})
	}
}

func TestAKeysQuotaDelaysNoOtherKeyOfItsBatches(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		quota := &simKeyQuota{requests: map[int]int{1: 5}, window: 10 * time.Second}
		s := startTenants(t, 1, simConfig{}, &simEndpoint{latency: 30 * ms, keyQuota: quota})
		s.traffic(time.Minute, 2, func() int { return 1 })
		s.wantQuietKeysWithin(2 * time.Second)
		s.wantAllWithin(time.Minute)
	})
}

// Keys must not each discover a quota that they share.
func TestKeysShareTheQuotaOfTheirSink(t *testing.T) {
	testtier.Measurement(t)
	testtier.Extended(t)
	for _, keys := range []int{1, 5, 30, 5000} {
		for _, rate := range []float64{1, 20} {
			t.Run(fmt.Sprint("keys=", keys, ",rate=", rate), func(t *testing.T) {
				deterministically(t, func(t *testing.T) {
					s := startTenants(t, 1, simConfig{concurrency: 1024}, &simEndpoint{latency: 10 * ms, rate: rate})
					all := make([]int, 1000)
					for n := range all {
						all[n] = 1 + n%keys
					}
					s.pushKeys("small", nil, all...)
					s.wantAllWithin(time.Duration(float64(len(all))/rate/0.7) * time.Second)
					if refused := len(s.requests()) - len(all); refused > len(all) {
						t.Errorf("%d requests were refused, want at most one for each of the %d records", refused, len(all))
					}
				})
			})
		}
	}
}

func TestSkewedKeysFillWholeBatches(t *testing.T) {
	for _, inFlight := range []int{0, 1} {
		t.Run(fmt.Sprint("max_in_flight=", inFlight), func(t *testing.T) {
			deterministically(t, func(t *testing.T) {
				const batches, latency = 30, 40 * ms
				s := startTenants(t, 1, simConfig{opts: drain.Options{MaxInFlight: inFlight}}, &simEndpoint{latency: latency})
				skewed := rand.NewZipf(rand.New(rand.NewPCG(1, 8)), 1.1, 1, 999)
				keys := make([]int, batches*1000)
				for n := range keys {
					keys[n] = 1 + int(skewed.Uint64())
				}
				s.halt()
				s.pushKeys("small", nil, keys...)
				s.start()
				s.wait(10 * latency)
				s.restartCleanly()
				s.wantAllWithin(batches * latency)
				s.wantNoNeedlessDuplicates()
				if n := len(s.requests()); n > 3*batches {
					t.Errorf("%d requests for %d batches", n, batches)
				}
			})
		})
	}
}
