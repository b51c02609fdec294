package engine_test

import (
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/engine/datadir"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab/record"
)

// aheadOfItsCursor stops a [sink] that has delivered records of one key while those of another are spilled or wait.
func aheadOfItsCursor(w *world) {
	spilling(w)
	w.engine.Deliveries[0].Pause(false)
	w.must(w.push(w.newEvents(0, 2, 4, 6, 3)))
	time.Sleep(time.Second)
	w.must(w.stop())
}

// namedAndAhead is like aheadOfItsCursor for a sink with a cursor of its own, and with those sources.
func namedAndAhead(w *world, sources record.SourceSet) {
	withOneSink(w)
	first, second := w.endpoints[0], w.orderedEndpoint()
	if sources.All() { // otherwise it is about to gain a source, and cannot be renamed at the same time
		first.name = "first"
	}
	first.sources = sources
	second.outage = unreachable
	w.configure(first, second)
	aheadOfItsCursor(w)
}

// changesOfSinks prepares each kind of change for the next start. The first sink continues through all of them.
func changesOfSinks() []phase {
	become := func(w *world, name string, others ...*endpoint) {
		first := w.endpoints[0]
		first.name = name
		first.sources = record.SourceSet{}
		w.configure(append([]*endpoint{first}, others...)...)
	}
	return []phase{
		{"[sink] gets a second sink", func(w *world) {
			aheadOfItsCursor(w)
			become(w, datadir.DefaultSink, w.orderedEndpoint())
		}, startBriefly},
		{"[sink] gets a name", func(w *world) {
			w.shards = 2
			aheadOfItsCursor(w)
			become(w, "api")
		}, startBriefly},
		{"[[sink]] is renamed", func(w *world) {
			namedAndAhead(w, record.SourceSet{})
			become(w, "api", w.endpoints[1])
		}, startBriefly},
		{"[[sink]] becomes [sink]", func(w *world) {
			w.shards = 2
			namedAndAhead(w, record.SourceSet{})
			become(w, datadir.DefaultSink)
		}, startBriefly},
		{"[[sink]] becomes [sink] and gains a source", func(w *world) {
			namedAndAhead(w, record.SetOf(0))
			become(w, datadir.DefaultSink)
		}, startBriefly},
	}
}

// The oracle checks that nothing arrives twice or out of order, and that the counts are exact.
func TestASinkContinuesThroughEachKindOfChange(t *testing.T) {
	for _, change := range changesOfSinks() {
		t.Run(change.name, func(t *testing.T) {
			simulate(t, 1, func(w *world) {
				change.prepare(w)
				changedAt := time.Now()
				for range 3 { // the later starts find what the first has stored
					w.must(w.start())
					time.Sleep(700 * time.Millisecond)
					w.must(w.stop())
				}
				w.settle()
				if b := w.balanceOf(w.engine.Deliveries[0]); !b.Since.Before(changedAt.Add(-time.Second)) || b.AtLeast {
					w.t.Errorf("the balance has not continued: %+v", b)
				}
			})
		})
	}
}

func TestAChangeOfSinksIsFinishedAfterAFaultAtEveryOperation(t *testing.T) {
	testtier.Extended(t)
	failures := slices.Concat(powerCuts(), diskErrors())
	for _, change := range changesOfSinks() {
		sweepPhase(t, change, testtier.Size(failures[:1], failures))
	}
}

// An operator may well change the sinks while the disk is full, and weir must then start, as it always has.
func TestEachKindOfChangeStartsOnAFullDisk(t *testing.T) {
	for _, change := range changesOfSinks() {
		t.Run(change.name, func(t *testing.T) {
			simulate(t, 1, func(w *world) {
				change.prepare(w)
				w.inject(vfstest.Fault{Kinds: vfstest.WriteAt | vfstest.Preallocate, Err: syscall.ENOSPC, Sticky: true})
				w.must(w.start())
				w.settle()
			})
		})
	}
}

// An operator who sees a start fail may well put the old configuration back.
func TestAChangeThatACrashInterruptsCanBeTakenBack(t *testing.T) {
	testtier.Extended(t)
	for _, change := range changesOfSinks()[1:4] {
		var formerName string
		prepare := func(w *world) {
			change.prepare(w)
			formerName = "first"
			if strings.HasPrefix(change.name, "[sink]") {
				formerName = datadir.DefaultSink
			}
		}
		act := func(w *world) {
			_ = w.start() // the sweep starts it again
			_ = w.stop()
			w.endpoints[0].name = formerName
		}
		sweepPhase(t, phase{change.name, prepare, act}, powerCuts()[:1])
	}
}

func TestTheOnlySinkReturnsToTheCursorOfTheLog(t *testing.T) {
	simulate(t, 1, func(w *world) {
		changesOfSinks()[4].prepare(w)
		w.settle()
		w.must(w.stop())
		w.must(w.start())
		w.settle()
		if _, named, err := datadir.AllCursors(w.disk); len(named) > 0 || err != nil {
			w.t.Errorf("the named cursors are %v; error: %v", named, err)
		}
	})
}

// A named cursor that came back would replace the tally with the one that the sink had when it left that cursor.
func TestASinkThatHasReturnedToTheLogKeepsItsBalanceIfItsNamedCursorComesBack(t *testing.T) {
	removalFails := vfstest.Fault{Kinds: vfstest.Remove, Name: "shard_*/cursor.*", Sticky: true, Err: syscall.EIO}
	for name, faults := range map[string][]vfstest.Fault{"after a power cut": nil, "as it is not removed": {removalFails}} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(w *world) {
				changesOfSinks()[3].prepare(w)
				w.must(w.start())
				w.discardRemoved() // until then, the sink keeps its named cursor
				w.must(w.stop())
				for _, fault := range faults {
					w.inject(fault)
				}
				w.must(w.start())
				time.Sleep(time.Minute)
				before := w.balanceOf(w.engine.Deliveries[0])
				w.cutPower(vfstest.KeepNone)
				w.must(w.start())
				if after := w.balanceOf(w.engine.Deliveries[0]); after.Delivered != before.Delivered || after.AtLeast {
					w.t.Errorf("the balance was %+v, and is %+v", before, after)
				}
				w.settle()
			})
		})
	}
}

func TestARenamedSinkKeepsItsDeadLettersAndAnswersToItsOldNames(t *testing.T) {
	simulate(t, 1, func(w *world) {
		p := w.orderedEndpoint()
		p.refuses[0] = 400
		w.configure(p)
		w.must(w.start())
		for key := 0; w.letters(deadletter.Dead) == 0; key++ { // the first record dies once others have been accepted
			w.must(w.push(w.newEvents(0, key)))
			time.Sleep(10 * time.Second)
		}
		for _, name := range []string{"second", "third"} {
			w.must(w.stop())
			p.name = name
			w.configure(p)
			w.must(w.start())
		}
		if b := w.balanceOf(w.engine.Deliveries[0]); b.Dead != 1 || len(w.engine.Removed) > 0 {
			w.t.Errorf("the balance is %+v, and the removed sinks are %v", b, w.engine.Removed)
		}
		for name, want := range map[string]string{datadir.DefaultSink: "third", "second": "third", "other": "other"} {
			if got := w.engine.PresentName(name); got != want {
				w.t.Errorf("%s is now %s, want %s", name, got, want)
			}
		}
		w.settle()
	})
}

// The quarantine can give a record back before the DLQ, which has a letter for it, was read with the key.
func TestALetterThatAKeyHasHiddenCountsOnceIfItsRecordReturnsFirst(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.addKey()
		regaining(w)
		w.addKey()
		w.lacksKeys = true
		w.period.changedWithoutKeys = true
		w.must(w.start())
		time.Sleep(readTimeout + time.Minute)
		w.must(w.codec.AddKeys(w.keys...))
		w.engine.Reclaim()
		w.awaitOthers()
		w.settle()
	})
}
