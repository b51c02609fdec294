package drain_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/internal/test/vfstest"
)

// startSpilled returns a sim in which key 1 has spilled most of an import, and the size of the import.
func startSpilled(t *testing.T, c simConfig) (*tenants, int) {
	c.concurrency = 1024
	s := startTenants(t, 1, c, &simEndpoint{latency: 50 * ms})
	n := s.importLarge()
	s.wait(3 * time.Second)
	return s, n
}

func TestSpilledRecordsAreBacklog(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		s, n := startSpilled(t, simConfig{})
		s.restartCleanly()
		s.drain.Pause()
		s.wait(time.Second)
		left := s.missing()
		first := s.e.records[left[0]]
		keys, store := s.drain.KeyStats(), s.dead.Stats()
		if s.backlog() > 0 || store.Backlog.Letters != int64(len(left)) || keys.Stuck > 0 {
			t.Errorf("%d of %d are left, and %d are in the log: %+v, %+v", len(left), n, s.backlog(), store, keys)
		}
		if len(keys.Longest) != 1 {
			t.Fatalf("queues: %+v", keys.Longest)
		}
		if q := keys.Longest[0]; q.Key != "1" || q.Records != len(left) || q.First != first.id {
			t.Errorf("the queue is %+v, want %d records from %v", q, len(left), first.id)
		}
		want := s.drain.Stats().Shards[0].Delivered + uint64(len(left))
		s.drain.Resume()
		s.wantAllWithin(time.Duration(len(left)+10) * 50 * ms)
		s.wait(time.Second)
		if st := s.drain.Stats(); st.Shards[0].Delivered != want || st.Requeued.Delivered > 0 {
			t.Errorf("the shard has delivered %d of %d", st.Shards[0].Delivered, want)
		}
	})
}

func TestARecordCountsOnceInItsKeyWhileItIsSpilled(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		s := startTenants(t, 1, simConfig{concurrency: 1024}, &simEndpoint{latency: 300 * ms})
		const atFirst = 100 // these fit into the window, where the status sees them before the spill
		s.pushKeys(strings.Repeat("x", 64<<10), nil, slices.Repeat([]int{1}, atFirst)...)
		s.wait(1300 * ms)
		s.pushKeys("small", nil, 2, 2, 2) // this queue is too short to be spilled, so the window still has one to report
		n := atFirst + s.importLarge()
		most := 0
		for range 30 {
			s.wait(100 * ms)
			for _, queue := range s.drain.KeyStats().Longest {
				most = max(most, queue.Records)
			}
		}
		if spilled := int(s.dead.Stats().Backlog.Letters); spilled == 0 || most < spilled || most > n {
			t.Errorf("the key had up to %d of %d records, and %d are spilled", most, n, spilled)
		}
	})
}

func TestSpilledRecordsExpire(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		s, n := startSpilled(t, simConfig{opts: drain.Options{MaxAge: 5 * time.Second}})
		s.wait(3 * time.Second)
		st := s.drain.Stats().Shards[0]
		if st.Delivered > 101 || st.Delivered+st.Expired != uint64(n) || s.dead.Stats().Letters > 0 {
			t.Errorf("%d delivered and %d expired, of %d", st.Delivered, st.Expired, n)
		}
	})
}

func TestADiscardTakesTheOldestSpilledRecords(t *testing.T) {
	testtier.Extended(t)
	deterministically(t, func(t *testing.T) {
		s, n := startSpilled(t, simConfig{})
		s.drain.Pause()
		s.wait(time.Second)
		left := s.missing()
		discarded, err := s.drain.Discard(t.Context(), 101*64<<10)
		s.must(err)
		s.drain.Resume()
		s.wait(10 * time.Second)
		s.wantOnlyMissing(left[:len(left)-100]...)
		if st := s.drain.Stats().Shards[0]; st.Discarded != discarded || st.Delivered+discarded != uint64(n) {
			t.Errorf("%d delivered and %d discarded, of %d", st.Delivered, discarded, n)
		}
	})
}

func TestABusyKeyWaitsInTheLogIfTheStoreHasNoRoom(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		s, _ := startSpilled(t, simConfig{storeBytes: 10 << 20})
		state, store := s.drain.Stats().Shards[0].State, s.dead.Stats()
		if state != drain.Delivering || store.Letters == 0 || store.Bytes > 5<<20 {
			t.Errorf("the shard is %v, and the store has %+v", state, store)
		}
		s.wantAllWithin(35 * time.Second)
	})
}

func TestAnOutageSpillsNoBusyKey(t *testing.T) {
	testtier.Extended(t)
	for _, outage := range []*simAnswer{&simRefused, &simHang} {
		deterministically(t, func(t *testing.T) {
			s := startTenants(t, 1, simConfig{concurrency: 1024}, &simEndpoint{latency: 50 * ms})
			s.traffic(time.Second, 1, nil)
			s.locked(func() { s.e.outage = outage })
			s.importLarge()
			s.traffic(5*time.Second, 1, nil)
			if s.wait(time.Minute); s.dead.Stats().Letters > 0 {
				t.Errorf("%s: %d letters", outage.name, s.dead.Stats().Letters)
			}
		})
	}
}

// The call has moved to the retry queue when its answer comes.
func TestASlowCallOfABusyKeyIsNotRepeated(t *testing.T) {
	testtier.Extended(t)
	deterministically(t, func(t *testing.T) {
		s := startTenants(t, 1, simConfig{concurrency: 1024}, &simEndpoint{latency: 20 * ms, slowness: 10 * time.Second})
		s.pushKeys("big", nil, 1)
		s.importLarge()
		s.traffic(6*time.Second, 1, nil)
		s.wantQuietKeysWithin(2 * time.Second)
		s.restartCleanly() // it waits for the answer
		s.wantAllWithin(15 * time.Second)
		s.wantNoNeedlessDuplicates()
	})
}

func TestASpilledKeyLeavesARateLimitToTheOthers(t *testing.T) {
	testtier.Extended(t)
	deterministically(t, func(t *testing.T) {
		s, _ := startSpilled(t, simConfig{opts: drain.Options{RequestRateLimit: 14}})
		s.traffic(20*time.Second, 1, nil)
		s.wantQuietKeysWithin(time.Second)
	})
}

func TestAKeyWhoseFirstLetterIsStillInTheLogNeedsNoOtherTraffic(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		s := startKeyed(t, 1, simConfig{concurrency: 8}, 30*ms, 1, 1, 1)
		s.halt()
		s.push(0, "small", records(3, nil)...)
		s.storeCopy(0, 1)
		s.start()
		s.wantAllWithin(2 * time.Second)
	})
}

// TestSimulationOfSpills has faults and crashes meet busy keys while they move to the store and back.
func TestSimulationOfSpills(t *testing.T) {
	t.Parallel()
	for n := range uint64(max(*histories, testtier.Size(1, 15))) {
		seed := *firstSeed + n
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			deterministically(t, func(t *testing.T) { runSpills(t, seed) })
		})
	}
}

func runSpills(t *testing.T, seed uint64) {
	r := rand.New(rand.NewPCG(seed, 9))
	c := simConfig{concurrency: pick(r, 0, 64), routed: r.IntN(3) == 0, storeBytes: pick[int64](r, 0, 0, 9<<20)}
	c.opts = drain.Options{BatchRecords: pick(r, 8, 30), NeverOvertake: r.IntN(2) == 0}
	e := &simEndpoint{latency: pick(r, 30*ms, 600*ms), skipsFailures: r.IntN(3) == 0}
	s := startTenants(t, seed, c, e)
	busy := pick(r, 1, 3)
	for range 8 {
		var keys []int
		for range pick(r, 10, 600) {
			keys = append(keys, 1+r.IntN(busy), pick(r, 0, s.quietKey(), s.quietKey()))
		}
		s.pushKeys("small", nil, keys...)
		s.locked(func() {
			e.flaky = pick(r, 0, 0, 0.02, 0.3)
			e.flake = pick(r, &sim500, &sim429, &simHang, &simLater, &simRefused)
			s.note("%v of the requests get %s", e.flaky, e.flake.name)
		})
		s.wait(time.Duration(r.Int64N(int64(5 * time.Second))))
		switch r.IntN(6) {
		case 0:
			s.kill(nil)
		case 1:
			s.kill(&vfstest.Choice{Keep: vfstest.Keep(r.IntN(3)), Seed: r.Uint64()})
		case 2:
			s.restartCleanly()
		}
	}
	s.locked(func() { e.flaky = 0 })
	s.wantAllWithin(2 * time.Hour)
	s.wantAllOnce()
	if s.wait(time.Minute); s.dead.Stats().Letters > 0 {
		s.fail("live", "letters are left: %+v", s.drain.KeyStats())
	}
}

func TestAnOutageParksNoSpilledRecord(t *testing.T) {
	testtier.Measurement(t)
	for _, outage := range []*simAnswer{&sim500, &simLater} {
		deterministically(t, func(t *testing.T) {
			s, _ := startSpilled(t, simConfig{})
			s.locked(func() { s.e.outage = outage })
			s.wait(3 * time.Minute)
			if state := s.drain.Stats().Requeued.State; s.everParked() > 0 || state != drain.Retrying {
				t.Errorf("%s: %d records are parked, and the state is %v", outage.name, s.everParked(), state)
			}
			s.endOutage()
			s.wantAllWithin(2 * time.Minute)
		})
	}
}

func TestADiscardSparesSpilledRecordsThatHaveArrived(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		s, _ := startSpilled(t, simConfig{})
		s.wait(100 * ms)
		s.drain.Pause()
		s.wait(50 * ms)
		if s.dead.Stats().Letters == int64(len(s.missing())) {
			t.Fatal("no removal is pending")
		}
		discarded, err := s.drain.Discard(t.Context(), 0)
		if err != nil || discarded != uint64(len(s.missing())) {
			t.Errorf("%d discarded, of %d: %v", discarded, len(s.missing()), err)
		}
	})
}
