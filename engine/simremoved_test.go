package engine_test

import (
	"syscall"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/engine/datadir"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// withUnopenedSpill replaces a sink that has spilled, and starts while its DLQ cannot be opened.
func withUnopenedSpill(w *world) {
	withBusyKey(w)
	awaitSpill(w)
	w.must(w.stop())
	dir := datadir.DeadLetterDir(w.endpoints[0].name)
	w.configure(w.orderedEndpoint())
	w.inject(vfstest.Fault{Kinds: vfstest.ReadDir, Name: dir, Err: syscall.EIO, Sticky: true})
	w.must(w.start())
	if len(w.engine.Removed()) > 0 {
		w.t.Fatal("the DLQ is open")
	}
}

func TestAFailedMigrationIsRetriedForAQueueThatOpensLate(t *testing.T) {
	simulate(t, 1, func(w *world) {
		withUnopenedSpill(w)
		time.Sleep(1500 * time.Millisecond) // between two attempts
		w.faults.Clear()
		files := datadir.DeadLetterDir(w.endpoints[0].name) + "/*"
		w.inject(vfstest.Fault{Kinds: vfstest.WriteAt, Name: files, Err: syscall.EIO, Sticky: true})
		time.Sleep(5 * time.Second)
		w.faults.Clear()
		time.Sleep(time.Minute)
		if hold := w.engine.Deliveries[0].Hold(); hold != "" {
			w.t.Fatalf("the sink is still held: %s", hold)
		}
		w.settle()
	})
}

func TestAReleasedSinkSendsNoLaterRecordWhileItReadsTheMigratedOnes(t *testing.T) {
	simulate(t, 1, func(w *world) {
		withUnopenedSpill(w)
		w.must(w.push(w.newEvents(0, 0)))
		time.Sleep(1500 * time.Millisecond) // between two attempts
		w.faults.Clear()
		slowRead := vfstest.NewGate()
		files := datadir.DeadLetterDir(w.endpoints[0].name) + "/*"
		w.inject(vfstest.Fault{Kinds: vfstest.OpenRead, Name: files, Gate: slowRead})
		<-slowRead.Reached()
		time.Sleep(5 * time.Second)
		slowRead.Release()
		w.settle()
	})
}

// The backfill after the timeout has not seen those records, so it is no proof that the sink has had them.
func TestAQueueThatOpensOnlyAtTheNextStartIsStillMigrated(t *testing.T) {
	simulate(t, 1, func(w *world) {
		withUnopenedSpill(w)
		w.locked(func() {
			for _, e := range w.events {
				e.mayBeLate = true
			}
		})
		time.Sleep(readTimeout + time.Minute)
		w.must(w.stop())
		w.faults.Clear()
		w.must(w.start())
		w.settle()
	})
}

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

// The sink goes back in the log for the backlog of the removed one, and so passes its own spilled records again.
func TestAnUnreadableCursorOfAnotherSinkCausesNoReportOfALoss(t *testing.T) {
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

// The first move makes it a requeued letter, but nobody has asked for its record again.
func TestAParkedRecordThatMovesTwiceIsNotRepeated(t *testing.T) {
	simulate(t, 1, func(w *world) {
		unordered := func() *endpoint { return w.newEndpoint(drain.Options{}, sinks.Abilities{}) }
		kept, broken, replacement := unordered(), unordered(), unordered()
		broken.refuses[0] = 500
		replacement.outage = unreachable
		w.configure(kept, broken)
		w.must(w.start())
		w.must(w.push(w.newEvents(0, 0)))
		pushUntil(w, func() bool { return w.letters(deadletter.Failed) > 0 })
		restartWith(w, kept, replacement)
		if n := w.letters(deadletter.Requeued); n != 1 {
			w.t.Fatalf("%d letters are requeued, want 1", n)
		}
		restartWith(w, kept)
		w.settle()
	})
}

// The added sink gets no copy of the dead letter, but it gets one of the other sink's letter for the same record.
func TestARequeueRewindsNoSinkThatHasHadACopyOfTheRecord(t *testing.T) {
	simulate(t, 1, func(w *world) {
		keyed := func() *endpoint { return w.newEndpoint(drain.Options{OrderKey: "{.key}"}, sinks.Abilities{}) }
		removed, kept, added := keyed(), keyed(), keyed()
		removed.refuses[0] = 400
		kept.refuses[0] = 500
		w.configure(removed, kept)
		w.must(w.start())
		w.must(w.push(w.newEvents(0, 0)))
		pushUntil(w, func() bool { return w.letters(deadletter.Dead) > 0 && w.letters(deadletter.Failed) > 0 })
		restartWith(w, kept)
		restartWith(w, kept, added)
		if !w.hasArrived(added, w.events[0]) {
			w.t.Fatal("the added sink has got no copy")
		}
		w.settle()
	})
}

// The record is from before the start of the added sink, so its cursor does not show that it has had it.
func TestASinkInheritsARecordOnlyOnceFromSeveralSinks(t *testing.T) {
	simulate(t, 1, func(w *world) {
		unordered := func() *endpoint { return w.newEndpoint(drain.Options{}, sinks.Abilities{}) }
		first, second, added := unordered(), unordered(), unordered()
		first.refuses[0] = 500
		second.refuses[0] = 500
		w.configure(first, second)
		w.must(w.start())
		w.must(w.push(w.newEvents(0, 0)))
		pushUntil(w, func() bool { return w.letters(deadletter.Failed) == 2 })
		restartWith(w, added, second)
		if !w.hasArrived(added, w.events[0]) {
			w.t.Fatal("the added sink has not inherited the record")
		}
		restartWith(w, added)
		w.settle()
	})
}
