package engine_test

import (
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/engine/datadir"
	"github.com/weir-agent/weir/internal/delivery/threshold"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// An empty backlog is always counted right, so the balance of an idle engine says nothing about the backlog scan.
func TestTheBacklogOfARoutedSinkIsExactAfterEachScan(t *testing.T) {
	causes := map[string]func(*world){
		"new keys": func(w *world) { w.engine.RereadQueues() },
		"discard": func(w *world) {
			_, err := w.engine.Deliveries[0].Discard(w.t.Context(), tally.Discarded, 0)
			w.must(err)
			w.period.hadLoss = true
		},
		"restart": func(w *world) {
			w.must(w.stop())
			w.must(w.start())
		},
	}
	for name, cause := range causes {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(w *world) {
				routed := w.orderedEndpoint()
				routed.sources = record.SetOf(0)
				w.configure(routed, w.orderedEndpoint())
				w.must(w.start())
				pushTwoOfEachSource := func() {
					w.must(w.push(w.newEvents(0, 0, 1, 2, 3)))
					time.Sleep(10 * time.Second)
				}
				pushTwoOfEachSource()
				w.locked(func() { routed.outage = unreachable })
				pushTwoOfEachSource()
				cause(w)
				pushTwoOfEachSource()
				b := w.balanceOf(w.engine.Deliveries[0])
				if b.Estimated || b.Stored != 6 || b.Delivered != 2 || b.Waiting+b.GivenUp != 4 {
					w.t.Errorf("2 of 6 records have arrived, but the balance is %+v", b)
				}
				w.settle()
			})
		})
	}
}

func TestASpillIntoARemovedDirectorySurvivesAPowerCut(t *testing.T) {
	simulate(t, 1, func(w *world) {
		running(w)
		synctest.Wait()
		dir := datadir.DeadLetterDir(w.endpoints[0].name)
		for _, name := range w.disk.Names() {
			if strings.HasPrefix(name, dir+"/") {
				w.must(w.disk.Remove(name))
			}
		}
		w.must(w.disk.Remove(dir))
		w.must(w.disk.SyncDir("."))
		w.must(w.push(w.newEvents(0, slices.Repeat([]int{0}, 30)...)))
		awaitSpill(w)
		if w.engine.Deliveries[0].Undelivered().Spill() == nil {
			w.t.Fatal("nothing is spilled")
		}
		w.cutPower(vfstest.KeepNone)
		w.settle()
	})
}

// Even the reserve cannot be used, as on a copy-on-write file system. So the stored part cannot be taken back.
func TestASpillSurvivesAFullDiskBetweenItsWrites(t *testing.T) {
	dir := datadir.DeadLetterDir(datadir.DefaultSink)
	for at := 1; at <= 8; at++ {
		simulate(t, 1, func(w *world) {
			w.limits.Values[threshold.QueueFileBytes] = 100 // one letter in each write
			withBusyKey(w)
			write := vfstest.NewGate()
			w.inject(vfstest.Fault{Kinds: vfstest.WriteAt, Name: dir + "/letters*", At: at, Gate: write})
			awaitSpill(w)
			if len(w.faults.Fired()) == 0 {
				w.t.Errorf("the spill has fewer than %d writes", at)
			}
			w.inject(vfstest.Fault{Kinds: vfstest.WriteAt, Name: dir + "/*", Err: syscall.ENOSPC, Sticky: true})
			write.Release()
			time.Sleep(10 * time.Second)
			w.settle()
		})
	}
}

// A slow call's records are spilled while it runs, so their letters must not outlive its result.
func TestTheSpillOfARunningCallSurvivesAFullDiskBetweenItsWrites(t *testing.T) {
	dir := datadir.DeadLetterDir(datadir.DefaultSink)
	const at = 2
	for _, restarts := range []bool{false, true} {
		simulate(t, 1, func(w *world) {
			w.limits.Values[threshold.QueueFileBytes] = 100
			running(w)
			p := w.endpoints[0]
			p.able = sinks.Abilities{KeepsOrder: true}
			p.latency = 2 * time.Second
			w.must(w.stop())
			w.must(w.start())
			write := vfstest.NewGate()
			w.inject(vfstest.Fault{Kinds: vfstest.WriteAt, Name: dir + "/letters*", At: at, Gate: write})
			w.must(w.push(w.newEvents(0, make([]int, 60)...)))
			time.Sleep(7 * time.Second)
			if len(w.faults.Fired()) == 0 {
				w.t.Errorf("the spill has fewer than %d writes", at)
			}
			w.inject(vfstest.Fault{Kinds: vfstest.WriteAt, Name: dir + "/*", Err: syscall.ENOSPC, Sticky: true})
			write.Release()
			time.Sleep(10 * time.Second)
			if restarts {
				_ = w.stop() // the disk is full
				_ = w.start()
			}
			w.settle()
		})
	}
}
