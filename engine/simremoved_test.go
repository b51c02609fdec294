package engine_test

import (
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/engine/datadir"
	"github.com/weir-agent/weir/engine/sinkplan"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// replaceASinkWithLosses checks that the next sink reports them, even if those faults hit its start.
func replaceASinkWithLosses(t *testing.T, faults ...vfstest.Fault) {
	simulate(t, 1, func(w *world) {
		w.shards = 2
		old := w.newEndpoint(drain.Options{MaxAge: time.Minute}, sinks.Abilities{})
		old.outage = unreachable
		w.configure(old)
		w.must(w.start())
		w.must(w.push(w.newEvents(0, 0, sourceCount))) // one for each shard
		time.Sleep(3 * time.Minute)
		w.must(w.stop())
		w.configure(w.orderedEndpoint())
		for _, f := range faults {
			w.inject(f)
		}
		w.must(w.start())
		if _, losses := w.engine.Deliveries[0].Balance(nil); losses.Records() != 2 {
			w.t.Errorf("the losses are %+v", losses)
		}
	})
}

func TestTheLossesOfEveryShardOutliveTheirSink(t *testing.T) { replaceASinkWithLosses(t) }

func TestTheLossesOfASinkOutliveAFailedReadOfItsCursor(t *testing.T) {
	replaceASinkWithLosses(t, vfstest.Fault{Kinds: vfstest.ReadAt, Name: "shard_00/cursor*", Err: syscall.EIO})
}

func TestARemovedSinkKeepsItsBacklogIfItsCursorCannotBeRead(t *testing.T) {
	simulate(t, 1, func(w *world) {
		withOneSink(w)
		removed, kept := w.endpoints[0], w.orderedEndpoint()
		removed.outage = unreachable
		kept.latency = removed.latency
		kept.sources = record.SetOf(0)
		w.configure(removed, kept)
		withBusyKey(w)
		awaitSpill(w)
		if w.letters(deadletter.Spilled) == 0 {
			w.t.Fatal("nothing is spilled")
		}
		w.must(w.stop())
		kept.sources = record.SourceSet{}
		w.configure(kept)
		file := datadir.CursorFile(removed.name, 0)
		w.inject(vfstest.Fault{Kinds: vfstest.ReadAt, Name: file, Err: syscall.EIO, Sticky: true})
		w.must(w.start())
		w.awaitIdle()
		if b := w.balanceOf(w.engine.Deliveries[0]); b.GivenUp > 0 || b.Unknown > 0 {
			w.t.Errorf("the balance is %+v", b)
		}
		if left := w.engine.Removed[0].Remainder(nil); left.Waiting != 30 {
			w.t.Errorf("the removed sink has %+v", left)
		}
	})
}

// pushUntil pushes a record of a new key every few seconds, because a sink blames a record only if it accepts others.
func pushUntil(w *world, isDone func() bool) {
	for key := 2; !isDone(); key += 2 {
		if key > 200 {
			w.t.Fatal("the DLQs never get those letters")
		}
		w.must(w.push(w.newEvents(0, key)))
		time.Sleep(5 * time.Second)
	}
}

func restartWith(w *world, endpoints ...*endpoint) {
	w.must(w.stop())
	w.configure(endpoints...)
	w.must(w.start())
	time.Sleep(time.Second)
}

func (w *world) plainEndpoint() *endpoint { return w.newEndpoint(drain.Options{}, sinks.Abilities{}) }

// withBacklog runs two sinks, of which the second is down. It has four records of each source.
func withBacklog(w *world) (healthy, down *endpoint) {
	healthy, down = w.plainEndpoint(), w.plainEndpoint()
	down.outage = unreachable
	w.configure(healthy, down)
	w.must(w.start())
	w.must(w.push(w.newEvents(0, 0, 1, 2, 3, 4, 5, 6, 7)))
	time.Sleep(time.Minute)
	return healthy, down
}

// wantRemoved checks the records that wait for the only removed sink, and its dead letters.
func (w *world) wantRemoved(waiting, dead int64, holdsLog bool) {
	w.t.Helper()
	if len(w.engine.Removed) != 1 {
		w.t.Fatalf("%d sinks are removed", len(w.engine.Removed))
	}
	left := w.engine.Removed[0].Remainder(nil)
	if left.Waiting != waiting || left.Letters.Final != dead || left.HoldsLog != holdsLog {
		w.t.Errorf("the removed sink has %+v", left)
	}
}

func (w *world) wantArrivals(p *endpoint, want int64) {
	w.t.Helper()
	w.locked(func() {
		if p.arrivals != want {
			w.t.Errorf("%s has got %d records, want %d", p.name, p.arrivals, want)
		}
	})
}

func (w *world) keepsRecords() bool { return w.engine.ShardStats()[0].BacklogRecords > 0 }

func (w *world) wantLost(want uint64) {
	w.t.Helper()
	if _, losses := w.engine.Deliveries[0].Balance(nil); losses.Records() != want {
		w.t.Errorf("the losses are %+v, want %d records", losses, want)
	}
}

func TestARemovedSinkContinuesWhenItReturns(t *testing.T) {
	simulate(t, 1, func(w *world) {
		healthy, down := withBacklog(w)
		restartWith(w, healthy)
		w.wantRemoved(8, 0, true)
		w.must(w.push(w.newEvents(0, 0, 1)))
		w.cutPower(vfstest.KeepNone)
		w.must(w.start())
		w.wantRemoved(10, 0, true)

		down.outage = 0
		restartWith(w, healthy, down)
		w.wantArrivals(down, 10)
		w.settle()
		w.wantLost(0)
	})
}

func TestADiscardEndsARemovedSinkAndCountsItsRecordsAsLost(t *testing.T) {
	simulate(t, 1, func(w *world) {
		healthy, _ := withBacklog(w)
		restartWith(w, healthy)
		w.discardRemoved()
		w.wantRemoved(0, 0, false)
		if w.keepsRecords() {
			w.t.Error("the WAL still keeps records")
		}
		w.cutPower(vfstest.KeepNone)
		w.must(w.start())
		w.wantLost(8)
		if len(w.engine.Removed) > 0 {
			w.t.Error("the sink has come back")
		}
	})
}

func TestADiscardThatCannotBeCountedKeepsTheRecords(t *testing.T) {
	simulate(t, 1, func(w *world) {
		healthy, _ := withBacklog(w)
		restartWith(w, healthy)
		w.inject(vfstest.Fault{Kinds: vfstest.WriteAt, Name: "shard_00/cursor*", Sticky: true, Err: syscall.EIO})
		if _, err := w.engine.DiscardRemoved(w.engine.Removed[0]); err == nil {
			w.t.Error("the discard has succeeded")
		}
		w.wantRemoved(8, 0, true)
	})
}

func TestARemovedSinkThatWasAllowedToSkipGivesUpAtOnce(t *testing.T) {
	simulate(t, 1, func(w *world) {
		healthy, down := withBacklog(w)
		down.maySkip = true
		w.engine.SetTraits(map[string]sinkplan.Traits{down.name: down.traits()}) // as a reload does
		restartWith(w, healthy)
		w.wantLost(8)
		if len(w.engine.Removed) > 0 || w.keepsRecords() {
			w.t.Error("records still wait")
		}
	})
}

func TestAStopStoresTheTraitsThatAReloadCouldNot(t *testing.T) {
	simulate(t, 1, func(w *world) {
		healthy, down := withBacklog(w)
		down.target += " at another address"
		w.inject(vfstest.Fault{Name: "sinks_*", Sticky: true, Err: syscall.ENOSPC})
		w.engine.SetTraits(map[string]sinkplan.Traits{down.name: down.traits()})
		w.faults.Clear()
		down.name = "renamed"
		restartWith(w, healthy, down)
		if b := w.balanceOf(w.engine.Deliveries[1]); b.Waiting != 8 || len(w.engine.Removed) > 0 {
			w.t.Errorf("%d sinks count as removed, and the renamed one has %+v", len(w.engine.Removed), b)
		}
	})
}

// The sink is behind in the WAL, but only by records of the other source.
func TestARemovedSinkForWhichNothingWaitsIsForgotten(t *testing.T) {
	simulate(t, 1, func(w *world) {
		kept, idle := w.plainEndpoint(), w.plainEndpoint()
		idle.sources = record.SetOf(1)
		w.configure(kept, idle)
		w.must(w.start())
		w.engine.Deliveries[1].Pause(true)
		w.must(w.push(w.newEvents(0, 0, 2)))
		restartWith(w, kept)
		isOfIt := func(name string) bool { return strings.Contains(name, idle.name) }
		if len(w.engine.Removed) > 0 || slices.ContainsFunc(w.disk.Names(), isOfIt) {
			w.t.Errorf("the removed sinks are %v, and the files are %v", w.engine.Removed, w.disk.Names())
		}
		w.wantLost(0)
	})
}

func TestDeadLettersHoldNoSpaceAndReturnWithTheNameOfTheirSink(t *testing.T) {
	simulate(t, 1, func(w *world) {
		kept, picky := w.plainEndpoint(), w.plainEndpoint()
		picky.refuses[0] = 400
		w.configure(kept, picky)
		w.must(w.start())
		w.must(w.push(w.newEvents(0, 0)))
		pushUntil(w, func() bool { return w.letters(deadletter.Dead) > 0 })
		restartWith(w, kept)
		w.must(w.push(w.newEvents(0, 0)))
		time.Sleep(time.Minute)
		w.wantRemoved(0, 1, false)
		if w.keepsRecords() {
			w.t.Error("the WAL keeps records")
		}

		clear(picky.refuses)
		restartWith(w, kept, picky)
		w.awaitIdle()
		if !w.hasArrived(picky, w.events[0]) {
			w.t.Error("the requeued letter has not arrived")
		}
	})
}

func TestCopiesNeverWaitForARemovedSink(t *testing.T) {
	for _, hasOwnRecord := range []bool{false, true} {
		simulate(t, 1, func(w *world) {
			kept, down := w.plainEndpoint(), w.plainEndpoint()
			down.outage = unreachable
			w.configure(kept, down)
			w.relay = &relay{world: w, newest: map[*endpoint]map[int]int{}}
			w.must(w.start())
			w.relay.addRow(firstRowKey)
			w.relay.step(1)
			if hasOwnRecord {
				w.must(w.push(w.newEvents(0, 0)))
			}
			restartWith(w, kept)
			w.awaitIdle()
			if len(w.relay.table) > 0 {
				w.t.Error("the row is still in its table")
			}
			if hasOwnRecord {
				w.wantRemoved(1, 0, true)
			} else if len(w.engine.Removed) > 0 {
				w.t.Error("the sink waits for a copy")
			}
		})
	}
}

func TestANewSinkStartsWhereTheSlowestConfiguredSinkIs(t *testing.T) {
	for name, c := range map[string]struct {
		keeps func(healthy, down *endpoint) []*endpoint
		gets  int64
	}{
		"beside a slow sink":    {func(healthy, down *endpoint) []*endpoint { return []*endpoint{healthy, down} }, 8},
		"beside a removed sink": {func(healthy, _ *endpoint) []*endpoint { return []*endpoint{healthy} }, 0},
		"in place of all":       {func(_, _ *endpoint) []*endpoint { return nil }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(w *world) {
				kept := c.keeps(withBacklog(w))
				added := w.orderedEndpoint()
				restartWith(w, append(kept, added)...)
				time.Sleep(time.Minute)
				w.wantArrivals(added, c.gets)
				w.settle()
			})
		})
	}
}

func TestASinkThatStopsSelectingASourceCountsItsBacklogButDeliversItsLetters(t *testing.T) {
	simulate(t, 1, func(w *world) {
		rerouted(w) // two records of the source are in the WAL, and the others are spilled or delivered
		w.endpoints[0].outage = 0
		w.must(w.start())
		w.awaitIdle()
		b := w.balanceOf(w.engine.Deliveries[0])
		if missing := w.missingAt(w.endpoints[0]); !slices.Equal(missing, []int{30, 32}) || b.Causes.Discarded != 2 {
			w.t.Errorf("it lacks %v, and its balance is %+v", missing, b)
		}
		w.settle()
	})
}

func TestTheRecordsOfAFormerSourceGoOnlyToTheSinkThatHadIt(t *testing.T) {
	for _, isRemoved := range []bool{false, true} {
		simulate(t, 1, func(w *world) {
			vendor, ledger := w.plainEndpoint(), w.plainEndpoint()
			vendor.sources = record.SetOf(0)
			ledger.sources = record.SetOf(1)
			ledger.outage = unreachable
			w.configure(vendor, ledger)
			w.must(w.start())
			w.must(w.push(w.newEvents(0, 0, 1, 3)))
			w.must(w.stop())
			ledger.outage = 0
			ledger.sources = record.SetOf(relaySource + 1)
			if isRemoved {
				restartWith(w, vendor)
				w.wantRemoved(2, 0, true)
			}
			restartWith(w, vendor, ledger)
			w.wantArrivals(vendor, 1)
			w.wantArrivals(ledger, 2)
			w.settle()
		})
	}
}

func TestSinksThatSwapTheirNamesAreHeldUntilTheyGetNewOnes(t *testing.T) {
	simulate(t, 1, func(w *world) {
		healthy, down := withBacklog(w)
		down.outage = 0
		healthy.name, down.name = down.name, healthy.name
		for range 2 {
			restartWith(w, healthy, down)
			w.engine.SetTraits(map[string]sinkplan.Traits{healthy.name: healthy.traits(), down.name: down.traits()})
			w.must(w.push(w.newEvents(0, 0)))
			time.Sleep(time.Minute)
			for _, d := range w.engine.Deliveries {
				if !strings.Contains(d.Hold(), "names that neither has had") {
					w.t.Errorf("the hold of %s is %q", d.Name, d.Hold())
				}
			}
		}
		w.wantArrivals(healthy, 8)
		w.wantArrivals(down, 0)
		healthy.name, down.name = "api", "billing"
		restartWith(w, healthy, down)
		w.settle()
	})
}

func TestASegmentReturnsFromTheQuarantineOnlyToTheSinksThatLackIt(t *testing.T) {
	for _, isRemoved := range []bool{false, true} {
		simulate(t, 1, func(w *world) {
			w.addKey()
			healthy, down := withBacklog(w)
			w.must(w.stop())
			w.addKey()
			w.lacksKeys = true
			down.outage = 0
			w.must(w.start())
			w.must(w.push(w.newEvents(0, 0)))
			time.Sleep(readTimeout + time.Minute)
			w.wantArrivals(down, 1)
			if isRemoved {
				restartWith(w, healthy)
				w.restoreKeys()
				time.Sleep(time.Minute)
				w.wantRemoved(8, 0, true)
				restartWith(w, healthy, down)
			}
			w.settle() // the oracle notices a duplicate
		})
	}
}
