package engine_test

import (
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/delivery/threshold"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// phase is a part of an engine's life. A sweep calls prepare, and has one disk operation of act fail.
type phase struct {
	name         string
	prepare, act func(*world)
}

func (w *world) orderedEndpoint() *endpoint {
	o := drain.Options{OrderKey: "{.key}", NeverOvertake: true, BatchRecords: 2}
	return w.newEndpoint(o, sinks.Abilities{KeepsOrder: true})
}

// withOneSink configures a sink whose window has room for a few records.
func withOneSink(w *world) {
	w.limits.Values[threshold.WindowBytes] = 6 << 10
	p := w.orderedEndpoint()
	p.latency = 300 * time.Millisecond
	w.configure(p)
}

func running(w *world) {
	if w.endpoints == nil {
		withOneSink(w)
	}
	w.must(w.start())
}

func withBusyKey(w *world) {
	running(w)
	w.must(w.push(w.newEvents(0, slices.Repeat([]int{0}, 30)...)))
}

func awaitSpill(*world) { time.Sleep(1400 * time.Millisecond) }

// spilling leaves one key with records in the DLQ, and later ones in the WAL.
func spilling(w *world) {
	withBusyKey(w)
	awaitSpill(w)
	if n := w.letters(deadletter.Spilled); n <= 12 {
		w.t.Fatalf("only %d records are spilled", n)
	}
	w.engine.Deliveries[0].Pause(true)
	w.must(w.push(w.newEvents(0, 0, 1, 0)))
}

func stoppedWithSpill(w *world) {
	spilling(w)
	w.must(w.stop())
}

func startBriefly(w *world) {
	_ = w.start() // the sweep tries again
	time.Sleep(200 * time.Millisecond)
}

func replaced(w *world) {
	stoppedWithSpill(w)
	w.configure(w.orderedEndpoint())
}

// withSecondSink adds a sink while the first cannot deliver its spill.
func withSecondSink(w *world) {
	stoppedWithSpill(w)
	w.endpoints[0].outage = unreachable
	w.configure(w.endpoints[0], w.orderedEndpoint())
}

// rerouted gives the spill's source to a sink whose cursor has passed it.
func rerouted(w *world) {
	withOneSink(w)
	first, second := w.endpoints[0], w.orderedEndpoint()
	second.sources = record.SetOf(1)
	w.configure(first, second)
	stoppedWithSpill(w)
	first.outage = unreachable
	first.sources = record.SetOf(1)
	second.sources = record.SourceSet{}
	w.configure(first, second)
}

// regaining gives a sink a source again of which it still has a dead letter. The sink goes back in the log to where
// a slower one is, and so comes to the record of that letter.
func regaining(w *world) {
	slow := w.orderedEndpoint()
	slow.outage = unreachable
	kept := w.newEndpoint(drain.Options{BatchRecords: 1}, sinks.Abilities{OneByOne: true})
	kept.refuses[0] = 400
	w.configure(slow, kept)
	w.must(w.start())
	for w.letters(deadletter.Dead) == 0 { // the first record dies once others have been accepted
		w.must(w.push(w.newEvents(0, 0)))
		time.Sleep(10 * time.Second)
	}
	w.must(w.stop())
	kept.sources = record.SetOf(1)
	w.configure(slow, kept)
	w.must(w.start())
	w.must(w.stop())
	kept.sources = record.SourceSet{}
	w.configure(slow, kept)
}

// removeAllButLast lets the last sink get ahead, and then removes the others.
func removeAllButLast(w *world) {
	if len(w.endpoints) > 1 {
		time.Sleep(5 * time.Second)
		_ = w.stop() // it may report the fault
		w.configure(w.endpoints[len(w.endpoints)-1])
	}
}

func phases() []phase {
	return []phase{
		{"first start", withOneSink, startBriefly},
		{"start", stoppedWithSpill, startBriefly},
		{"push", running, func(w *world) {
			for range 3 { // they fill a segment
				_ = w.push(w.newEvents(12<<10, 0, 1)) // only acked records count
			}
		}},
		{"spill", withBusyKey, func(*world) { time.Sleep(6 * time.Second) }},
		{"added sink", withSecondSink, startBriefly},
		{"replaced sink", replaced, startBriefly},
		{"rerouted source", rerouted, startBriefly},
		{"regained source", regaining, startBriefly},
		{"discarded sink", func(w *world) {
			replaced(w)
			w.must(w.start())
		}, func(w *world) {
			n, _ := w.engine.DiscardRemoved(w.engine.Removed[0]) // the oracle discards what remains
			w.removed[0].discardedAsRemoved += int64(n)
		}},
		{"stop", spilling, func(w *world) { _ = w.stop() }},
	}
}

// failure is what a sweep does to an operation.
type failure struct {
	name  string
	fault vfstest.Fault
	keep  vfstest.Keep
	// thenCut cuts the power after the phase, which shows what a failure has left unsynced.
	thenCut bool
}

func powerCuts() []failure {
	crash := vfstest.Fault{Kinds: vfstest.Mutating, Crash: true}
	failedSync := vfstest.Fault{Kinds: vfstest.SyncData | vfstest.SyncDir, Err: syscall.EIO, Drop: true}
	return []failure{
		{name: "nothing unsynced stays", fault: crash, keep: vfstest.KeepNone},
		{name: "after a failed sync", fault: failedSync, keep: vfstest.KeepNone, thenCut: true},
		{name: "torn", fault: crash, keep: vfstest.KeepSome},
	}
}

func TestTheEngineSurvivesAPowerCutAtEveryOperation(t *testing.T) {
	testtier.Extended(t)
	all := powerCuts()
	sweep(t, testtier.Size(all[:2], all))
}

func diskErrors() []failure {
	const growing = vfstest.Create | vfstest.Mkdir | vfstest.WriteAt | vfstest.Preallocate
	return []failure{
		{name: "once", fault: vfstest.Fault{Err: syscall.EIO}},
		{name: "full disk", fault: vfstest.Fault{Kinds: growing, Err: syscall.ENOSPC, Sticky: true}},
	}
}

func TestTheEngineSurvivesAnErrorAtEveryOperation(t *testing.T) {
	testtier.Extended(t)
	all := diskErrors()
	sweep(t, testtier.Size(all[:1], all))
}

func sweep(t *testing.T, failures []failure) {
	for _, p := range phases() {
		sweepPhase(t, p, failures)
	}
}

func sweepPhase(t *testing.T, p phase, failures []failure) {
	for _, f := range failures {
		t.Run(p.name+"/"+f.name, func(t *testing.T) {
			f.fault.At = 1
			for p.runWith(t, f) {
				f.fault.At++
			}
			if f.fault.At == 1 {
				t.Error("no operation has failed")
			}
			t.Logf("%d operations", f.fault.At-1)
		})
	}
}

// runWith reports whether the phase has come to the operation that fails.
func (p phase) runWith(t *testing.T, f failure) (hasFired bool) {
	simulate(t, uint64(f.fault.At), func(w *world) {
		p.prepare(w)
		synctest.Wait()
		w.inject(f.fault)
		p.act(w)
		synctest.Wait()
		hasFired = len(w.faults.Fired()) > 0
		if f.thenCut {
			w.disk.Halt()
		}
		w.repairDisk(f.keep)
		removeAllButLast(w)
		w.settle()
	})
	return hasFired
}
