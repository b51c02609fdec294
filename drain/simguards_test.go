package drain_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/wab"
)

// These cases need a state that generated histories rarely reach.

// storeCopy adds record n to the dead-letter store as a parked letter, and leaves it in the log.
func (s *sim) storeCopy(n, attempts int) {
	reader := s.views[0].NewReader(s.positions[n])
	defer reader.Close()
	read, err := reader.Next(nil, 1, 1<<20, wab.Position{})
	s.must(err)
	s.must(s.dead.Add(s.t.Context(), deadletter.Letter{Record: read[0], Parked: true, Attempts: attempts, Died: time.Now()}))
}

// A crash can take the cursor back to before records that had been delivered or parked.
func TestALetterThatIsStillInTheLogWaitsForEarlierRecordsOfItsKey(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		s := startKeyed(t, 1, simConfig{concurrency: 8}, 30*ms, 1, 1, 1)
		s.halt()
		s.push(0, "small", records(4, nil)...)
		s.storeCopy(2, 1)
		s.start()
		s.wantAllWithin(5 * time.Second)
	})
}

// No request succeeds after the restart, so only the cursor shows that other keys have passed the stuck one.
func TestAStuckKeyThatWasPassedBeforeARestartLeavesTheLog(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		const holes = 600
		s := startKeyed(t, 1, simConfig{concurrency: 8}, 30*ms, slices.Repeat([]int{1, 2}, holes+1)...)
		s.halt()
		s.push(0, "small", slices.Concat(records(1, &sim500), records(2*holes, nil))...)
		s.storeCopy(0, 1)
		var ofOtherKey []wab.Range
		for n := 3; n < 2*holes; n += 2 {
			ofOtherKey = append(ofOtherKey, wab.Range{From: s.positions[n], To: s.positions[n+1]})
		}
		s.log.Shards()[0].ConfirmRanges(s.positions[2], nil, ofOtherKey)
		s.start()
		s.wait(5 * time.Second)
		if waiting := s.drain.KeyStats().Waiting; s.backlog() > 0 || waiting != holes {
			t.Errorf("%d records are in the log and %d wait in the store, want 0 and %d", s.backlog(), waiting, holes)
		}
	})
}

// The census sends the first record of each quiet key ahead, and one of them was delivered before the restart.
func TestACensusResendsNothingThatIsAcknowledged(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		const imported, busyKeys = 4000, 40
		const delivered, waiting = imported, imported + 1
		s := startTenants(t, 1, simConfig{concurrency: 1024}, &simEndpoint{server: &simServer{work: 500 * ms}})
		s.halt()
		s.pushImport(imported, 16<<10, func(n int) int { return 1 + n%busyKeys })
		s.pushKeys("small", nil, s.quietKey(), s.quietKey())
		finished := wab.Range{From: s.positions[delivered], To: s.positions[waiting]}
		s.log.Shards()[0].ConfirmRanges(s.positions[0], nil, []wab.Range{finished})
		s.start()
		s.wait(6 * time.Second)
		s.locked(func() {
			if again, first := s.e.records[delivered].sent, s.e.records[waiting].sent; again != 0 || first != 1 {
				t.Errorf("the delivered record was sent %d times and the waiting one %d times, want 0 and 1", again, first)
			}
		})
	})
}

func TestTheLettersOfARecoveredKeyShareRequests(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		const waiting = 500
		s := startKeyed(t, 1, simConfig{}, 30*ms, slices.Repeat([]int{1}, 1+waiting)...)
		s.push(0, "small", slices.Concat(records(1, &sim500), records(waiting, nil))...)
		for range 20 {
			s.push(0, "small", nil)
			s.wait(time.Second)
		}
		if got := s.drain.KeyStats().Waiting; got != waiting {
			t.Fatalf("%d records wait in the store, want %d", got, waiting)
		}
		before := len(s.requests())
		s.repair(0)
		s.wantAllWithin(time.Minute)
		if n := len(s.requests()) - before; n > 12 { // their size doubles
			t.Errorf("%d requests, want at most 12", n)
		}
	})
}

func TestARecordThatDoesNotFitIntoTheStoreIsSentAgain(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		s := startSim(t, 1, simConfig{shards: 1, concurrency: 8, storeBytes: 4 << 10}, &simEndpoint{latency: 30 * ms})
		large := strings.Repeat("x", 3<<10)
		s.push(0, large, &simNamed)
		s.wait(time.Second)
		s.push(0, large, &sim400, nil)
		s.wait(time.Minute)
		if letters := s.dead.Stats().Letters; letters != 1 || !slices.Equal(s.inLog(), []int{1}) {
			t.Fatalf("the store has %d letters, and the log has %v", letters, s.inLog())
		}
		s.repair(1)
		s.wait(6 * time.Second)
		s.wantOnlyMissing()
	})
}

func TestAnOutageKeepsOneOversizedRecordInMemory(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		c := simConfig{shards: 1, opts: drain.Options{BatchBytes: 1 << 20}}
		s := startSim(t, 1, c, &simEndpoint{latency: 30 * ms, outage: &sim500})
		s.push(0, strings.Repeat("x", 8<<20), nil, nil, nil)
		s.wait(time.Second)
		if n := s.drain.Stats().Shards[0].InFlightRecords; n != 1 {
			t.Errorf("the window has %d records", n)
		}
		s.endOutage()
		s.wantAllOnce()
	})
}

func TestAnOutageKeepsFewLargeRecordsOfDifferentKeysInMemory(t *testing.T) {
	testtier.Extended(t)
	deterministically(t, func(t *testing.T) {
		c := simConfig{shards: 1, opts: drain.Options{BatchBytes: 1 << 20}}
		e := &simEndpoint{latency: 30 * ms, outage: &sim500}
		withKeys(&c, e, func(n int) int { return n + 1 })
		s := startSim(t, 1, c, e)
		s.push(0, strings.Repeat("x", 8<<20), make([]*simAnswer, 10)...)
		s.wait(20 * time.Second)
		if n := s.drain.Stats().Shards[0].InFlightRecords; n > 5 {
			t.Errorf("the window has %d records", n)
		}
		s.endOutage()
		s.wantAllOnce()
	})
}
