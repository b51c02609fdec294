package drain_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/test/testtier"
)

// pushImport pushes records of that size, whose keys come from keyOf.
func (s *tenants) pushImport(records, size int, keyOf func(n int) int) {
	payload := strings.Repeat("x", size)
	for from := 0; from < records; from += 50 {
		var keys []int
		for n := from; n < min(from+50, records); n++ {
			keys = append(keys, keyOf(n))
		}
		s.pushKeys(payload, nil, keys...)
	}
}

// wantMostQuietKeysWithin checks 99% of the records of quiet keys, from a record on.
func (s *tenants) wantMostQuietKeysWithin(limit time.Duration, from int) {
	s.t.Helper()
	s.wait(limit)
	var all, late int
	s.locked(func() {
		for n, r := range s.e.records[from:] {
			if s.e.keyOf(from+n) < firstQuietKey {
				continue
			}
			all++
			if r.accepted == 0 || r.arrived.Sub(r.pushed) > limit {
				late++
			}
		}
	})
	if 100*late > all {
		s.fail("fair", "%d of %d records of quiet keys took over %v", late, all, limit)
	}
	s.checkKeyOrder(false)
}

func (s *sim) spilled() int64 { return s.dead.Stats().Of(deadletter.Spilled).Letters }

// Each import is larger than the window. With large records, the window has only one or two of each tenant.
func TestAnyNumberOfImportsDelaysNoOtherKey(t *testing.T) {
	testtier.Measurement(t)
	testtier.Extended(t)
	t.Parallel()
	for i, tc := range []struct{ tenants, records, size, workers, concurrency int }{
		{40, 4000, 16 << 10, 0, 1024},
		{8, 4000, 16 << 10, 0, 1024},
		{400, 8000, 8 << 10, 0, 1024},
		{400, 8000, 8 << 10, 50, 1024},
		{400, 4000, 32 << 10, 50, 1024},
		{40, 4000, 16 << 10, 0, 0},
	} {
		t.Run(fmt.Sprintf("%+v", tc), func(t *testing.T) {
			sampleOf(t, i, 6)
			deterministically(t, func(t *testing.T) {
				e := &simEndpoint{server: &simServer{workers: tc.workers, work: 500 * ms}}
				if tc.concurrency == 0 {
					e = &simEndpoint{latency: 800 * ms}
				}
				s := startTenants(t, 1, simConfig{concurrency: tc.concurrency}, e)
				s.pushImport(tc.records, tc.size, func(n int) int { return 1 + n%tc.tenants })
				s.wait(4 * time.Second)
				from := len(s.positions)
				s.traffic(10*time.Second, 1, nil)
				s.wantMostQuietKeysWithin(2*time.Second, from)
				s.wantAllWithin(time.Hour)
				s.wantNoNeedlessDuplicates()
			})
		})
	}
}

func TestAnEvenBacklogIsNotCopied(t *testing.T) {
	testtier.Measurement(t)
	testtier.Extended(t)
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 9))
	for name, keyOf := range map[string]func(n int) int{
		"40 keys in turn":          func(n int) int { return 1 + n%40 },
		"100 keys at random":       func(int) int { return 1 + random.IntN(100) },
		"a key for every record":   func(n int) int { return 1 + n },
		"five records of each key": func(n int) int { return 1 + n/5 },
	} {
		t.Run(name, func(t *testing.T) {
			if name != "40 keys in turn" {
				testtier.Full(t)
			}
			deterministically(t, func(t *testing.T) {
				e := &simEndpoint{server: &simServer{workers: 50, work: 500 * ms}}
				s := startTenants(t, 1, simConfig{concurrency: 1024}, e)
				s.pushImport(4000, 16<<10, keyOf)
				for range 40 {
					s.wait(time.Second)
					if n := s.spilled(); n > 0 {
						t.Fatalf("%d records were copied", n)
					}
				}
			})
		})
	}
}

// The slow tenants come after weir has learned the latency of the others, and each has more than it can send.
func TestSlowTenantsDelayNoOtherKey(t *testing.T) {
	testtier.Measurement(t)
	t.Parallel()
	for _, slow := range []int{8, 40, 400} {
		for seed := range uint64(testtier.Size(1, 3)) {
			t.Run(fmt.Sprint(slow, " tenants,seed=", seed), func(t *testing.T) {
				if slow > 40 {
					testtier.Full(t)
				}
				deterministically(t, func(t *testing.T) {
					e := &simEndpoint{server: &simServer{work: 50 * ms, spread: 0.1}}
					e.slowerBy = func(n int) time.Duration {
						if e.keyOf(n) < firstQuietKey {
							return time.Second
						}
						return 0
					}
					s := startTenants(t, seed, simConfig{concurrency: 1024}, e)
					s.traffic(time.Duration(3+seed)*time.Second, 1, nil)
					s.pushImport(40*slow, 10, func(n int) int { return 1 + n%slow })
					s.traffic(30*time.Second, 1, nil)
					s.wantMostQuietKeysWithin(2*time.Second, 0)
				})
			})
		}
	}
}
