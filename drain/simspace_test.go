package drain_test

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/wab"
)

func TestAFullDiskStopsNoSpilledRecord(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		s, n := startSpilled(t, simConfig{})
		for range 10 {
			s.deadDisk.SetFree(0)
			s.wait(time.Duration(n) * 5 * ms)
		}
		s.wantAllWithin(time.Second)
		s.wantNoNeedlessDuplicates()
		s.checkKeyOrder(false)
	})
}

// The disk is full before a spill, between its groups, or between two spills.
func TestRecordsThatDoNotFitOnTheDiskAreSentFromTheLog(t *testing.T) {
	testtier.Measurement(t)
	testtier.Extended(t)
	for _, free := range []int64{0, 4 << 20, 8 << 20, 8<<20 + 400<<10, 13 << 20} {
		deterministically(t, func(t *testing.T) {
			s := startTenants(t, 1, simConfig{concurrency: 1024}, &simEndpoint{latency: 50 * ms})
			s.deadDisk.SetFree(free)
			n := s.importLarge()
			s.wantAllWithin(time.Duration(n+100) * 50 * ms)
			s.restartCleanly() // a scan would find a letter that was left behind
			s.wait(time.Minute)
			s.wantNoNeedlessDuplicates()
			s.checkKeyOrder(false)
		})
	}
}

func TestAFullDiskStopsNoKeyWhoseLettersAreStillInTheLog(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		s := startKeyed(t, 1, simConfig{concurrency: 8}, 30*ms, 1, 1, 1)
		s.halt()
		s.push(0, "small", records(3, nil)...)
		s.storeCopy(0, 0)
		s.deadDisk.SetFree(0)
		s.start()
		s.wantAllWithin(5 * time.Second)
		s.checkKeyOrder(false)
	})
}

func TestASpillKeepsToTheRoomThatItIsGiven(t *testing.T) {
	testtier.Measurement(t)
	testtier.Extended(t)
	deterministically(t, func(t *testing.T) {
		const room = 12 << 20
		var store atomic.Pointer[deadletter.Store]
		c := simConfig{concurrency: 1024}
		c.opts.RoomToSpill = func(deadletter.Kind) (int64, string) { return room - store.Load().Stats().Bytes, "the test" }
		s := startTenants(t, 1, c, &simEndpoint{latency: 50 * ms})
		store.Store(s.dead)
		n := s.importLarge()
		s.wait(3 * time.Second)
		left, limit := s.drain.SpillRoom()
		if used := s.dead.Stats().Bytes; used < room/2 || used > room || left != 0 || limit != "the test" {
			t.Errorf("%d bytes are spilled, and %q allows %d more", used, limit, left)
		}
		s.wantAllWithin(time.Duration(n) * 50 * ms)
	})
}

// Compaction moves the oldest letters to the end of the files.
func TestADiscardFollowsTheLogAndNotTheFiles(t *testing.T) {
	testtier.Extended(t)
	deterministically(t, func(t *testing.T) {
		s, _ := startSpilled(t, simConfig{})
		s.drain.Pause()
		s.wait(time.Second)
		left, letters := s.missing(), s.letters()
		for _, n := range left[:50] {
			s.must(s.dead.Refused(t.Context(), letters[s.e.records[n].id]))
		}
		_, err := s.drain.Discard(t.Context(), 101*64<<10)
		s.must(err)
		s.drain.Resume()
		s.wait(10 * time.Second)
		s.wantOnlyMissing(left[:len(left)-100]...)
	})
}

// An unfinished record keeps the cursor back, so the log counts the spilled records after it too.
func TestADiscardCountsNoRecordTwice(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		s := startTenants(t, 1, simConfig{concurrency: 1024}, &simEndpoint{latency: 50 * ms})
		s.halt()
		s.pushKeys("small", nil, 0)
		s.pushKeys("small", nil, slices.Repeat([]int{1}, 100)...)
		log := s.log.Shards()[0]
		reader := log.NewReader(s.positions[1])
		spilled, err := reader.Next(nil, 100, 1<<20, wab.Position{})
		s.must(errors.Join(err, reader.Close()))
		for _, r := range spilled {
			s.must(s.dead.Add(t.Context(), deadletter.Letter{Record: r}.As(deadletter.Spilled)))
		}
		log.ConfirmRanges(s.positions[0], nil, []wab.Range{{From: s.positions[1], To: log.Stats().Committed}})
		s.locked(func() { s.e.outage = &simRefused })
		s.start()
		if n, err := s.drain.Discard(t.Context(), log.Stats().BacklogBytes); n != 0 || err != nil {
			t.Errorf("%d records of a backlog within its limit were discarded: %v", n, err)
		}
	})
}

func TestStrictOrderWaitsForTheSpillOfAnEarlierOrderKey(t *testing.T) {
	testtier.Extended(t)
	deterministically(t, func(t *testing.T) {
		s, n := startSpilled(t, simConfig{})
		s.halt()
		s.pushKeys("small", nil, 1)
		s.opts = drain.Options{NeverOvertake: true, Linger: -1, Jitter: s.opts.Jitter}
		s.start()
		s.wantAllWithin(time.Duration(n+100) * 50 * ms)
		s.checkKeyOrder(false)
	})
}
