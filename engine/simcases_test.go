package engine_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

func withLockedSpill(w *world) {
	w.addKey()
	withBusyKey(w)
	awaitSpill(w)
	w.must(w.stop())
	w.addKey()
	w.lacksKeys = true
}

func (w *world) hasArrived(p *endpoint, e *event) (has bool) {
	w.locked(func() { has = p.arrived[e.number] })
	return has
}

func TestAMissingKeyHoldsAnOrderedSinkUntilTheTimeout(t *testing.T) {
	changes := map[string]func(*world){
		"its own DLQ":  func(*world) {},
		"renamed sink": func(w *world) { w.configure(w.orderedEndpoint()) },
		"added sink":   func(w *world) { w.configure(w.endpoints[0], w.orderedEndpoint()) },
	}
	for name, change := range changes {
		for _, wait := range []time.Duration{readTimeout - time.Minute, readTimeout + time.Minute} {
			t.Run(fmt.Sprint(name, "/", wait), func(t *testing.T) {
				simulate(t, 1, func(w *world) {
					withLockedSpill(w)
					change(w)
					isOver := wait > readTimeout
					for _, e := range w.events {
						e.mayBeLate = isOver
					}
					w.must(w.start())
					later := w.newEvents(0, 0)
					w.must(w.push(later))
					time.Sleep(wait)
					for i, p := range w.endpoints {
						hold := w.engine.Deliveries[i].Hold()
						if w.hasArrived(p, later[0]) != isOver || strings.Contains(hold, "encryption key") == isOver {
							w.t.Errorf("%s has the later record: %t; its hold: %q", p.name, w.hasArrived(p, later[0]), hold)
						}
					}
					w.restoreKeys()
					removeAllButLast(w)
					w.settle()
				})
			})
		}
	}
}

func TestAMissingKeyThatOnlyADeadLetterNeedsHoldsNothing(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.addKey()
		p := w.newEndpoint(drain.Options{OrderKey: "{.key}", BatchRecords: 1}, sinks.Abilities{OneByOne: true})
		p.refuses[0] = 400
		w.configure(p)
		w.must(w.start())
		w.must(w.push(w.newEvents(0, 10)))
		for key := 11; w.letters(deadletter.Dead) == 0; key++ { // it dies once others have been accepted
			w.must(w.push(w.newEvents(0, key)))
			time.Sleep(10 * time.Second)
		}
		w.must(w.stop())
		w.addKey()
		w.lacksKeys = true
		w.must(w.start())
		later := w.newEvents(0, 0)
		w.must(w.push(later))
		time.Sleep(time.Second)
		if !w.hasArrived(p, later[0]) {
			w.t.Errorf("the later record has not arrived; the hold: %q", w.engine.Deliveries[0].Hold())
		}
		w.settle()
	})
}

func TestADeadLetterThatBlocksItsKeyDoesSoWithoutItsEncryptionKey(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.addKey()
		p := w.orderedEndpoint()
		p.refuses[0] = 400
		w.configure(p)
		w.must(w.start())
		w.must(w.push(w.newEvents(0, 10)))
		for key := 11; w.letters(deadletter.Dead) == 0; key++ { // it dies once others have been accepted
			w.must(w.push(w.newEvents(0, key)))
			time.Sleep(10 * time.Second)
		}
		w.must(w.stop())
		w.addKey()
		w.lacksKeys = true
		w.must(w.start())
		later := w.newEvents(0, 10)
		w.must(w.push(later))
		time.Sleep(time.Minute)
		if w.hasArrived(p, later[0]) {
			w.t.Error("a later record of the key has passed the dead letter")
		}
		w.settle()
	})
}

func TestRecordsComeBackFromTheQuarantineWithTheirKey(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.addKey()
		p := w.newEndpoint(drain.Options{}, sinks.Abilities{})
		p.outage = unreachable
		w.configure(p)
		withBusyKey(w)
		w.must(w.stop())
		w.addKey()
		w.lacksKeys = true
		p.outage = 0
		w.must(w.start())
		later := w.newEvents(0, 0)
		w.must(w.push(later))
		time.Sleep(readTimeout + time.Minute)
		if !w.hasArrived(p, later[0]) {
			w.t.Error("the sink has not gone on after the timeout")
		}
		w.settle()
	})
}

// The backfill leaves the letter out, so it must not count as proof that the added sink has had the record.
func TestADeadLetterThatIsParkedAfterABackfillIsStillMigrated(t *testing.T) {
	simulate(t, 1, func(w *world) {
		o := drain.Options{OrderKey: "{.key}", BatchRecords: 1}
		old := w.newEndpoint(o, sinks.Abilities{OneByOne: true})
		old.refuses[0] = 400
		w.configure(old)
		w.must(w.start())
		w.must(w.push(w.newEvents(0, 10)))
		for key := 11; w.letters(deadletter.Dead) == 0; key++ { // it dies once others have been accepted
			w.must(w.push(w.newEvents(0, key)))
			time.Sleep(10 * time.Second)
		}
		w.must(w.stop())
		w.configure(old, w.newEndpoint(o, sinks.Abilities{}))
		old.refuses[0] = 500
		w.must(w.start())
		w.requeue()
		w.must(w.push(w.newEvents(0, 1)))
		time.Sleep(time.Minute)
		if n := w.letters(deadletter.Failed); n != 1 {
			w.t.Fatalf("%d records are parked", n)
		}
		removeAllButLast(w)
		w.settle()
	})
}

func TestAnAddedSinkGetsASpillOnceAndOnlyIfItKeepsAnOrder(t *testing.T) {
	for _, orderKey := range []string{"{.key}", ""} {
		simulate(t, 1, func(w *world) {
			withSecondSink(w)
			added := w.endpoints[1]
			added.options = drain.Options{OrderKey: orderKey}
			w.must(w.start())
			time.Sleep(time.Minute)
			if has := w.hasArrived(added, w.events[20]); has != added.keepsOrder() {
				w.t.Errorf("with the order key %q, it has the spill: %t", orderKey, has)
			}
			removeAllButLast(w)
			w.must(w.start())
			w.awaitIdle()
			w.locked(func() {
				if added.arrivals != added.firstTime || !added.arrived[20] {
					w.t.Errorf("%d records have arrived %d times", added.firstTime, added.arrivals)
				}
			})
		})
	}
}

func TestTheDefaultLimitFollowsFreedSpace(t *testing.T) {
	simulate(t, 1, func(w *world) {
		const free = 8 << 20
		w.disk.SetFree(free)
		running(w)
		time.Sleep(time.Minute)
		if limit := w.engine.MaxBytes(); limit > free {
			w.t.Errorf("the limit is %d", limit)
		}
		w.settle()
		w.engine.SetLimits(free, -1)
		w.disk.SetFree(2 * diskBytes)
		time.Sleep(time.Minute)
		if limit := w.engine.MaxBytes(); limit != free {
			w.t.Errorf("a configured limit has become %d", limit)
		}
	})
}

// As in 1.6.0: other programs may need the space that becomes free.
func TestTheDefaultLimitStaysAfterAStartWithRoom(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.disk.SetFree(1 << 30)
		running(w)
		first := w.engine.MaxBytes()
		w.disk.SetFree(2 << 30)
		time.Sleep(time.Minute)
		if limit := w.engine.MaxBytes(); limit != first {
			w.t.Errorf("the limit has gone from %d to %d", first, limit)
		}
	})
}

// A sink that gains a source keeps what it had finished ahead, so it need not read the log to keep its counts exact.
func TestGainingASourceWithoutTheKeyCountsNoRecordTwice(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.addKey()
		first, second := w.orderedEndpoint(), w.orderedEndpoint()
		first.sources = record.SetOf(0)
		w.configure(first, second)
		withBusyKey(w)
		w.must(w.push(w.newEvents(0, 2, 4)))
		time.Sleep(500 * time.Millisecond)
		w.must(w.stop())
		w.addKey()
		w.lacksKeys = true
		first.sources = record.SourceSet{}
		w.configure(first, second)
		w.must(w.start())
		w.restoreKeys()
		w.awaitIdle()
		if b := w.balanceOf(w.engine.Deliveries[0]); b.Stored != int64(len(w.events)) || b.Unknown > 0 || b.AtLeast {
			w.t.Errorf("the balance is %+v", b)
		}
	})
}

// The other sink has delivered a later record of the key, so a copy would leave the added sink with a stale value.
func TestAnAddedSinkGetsNoCopyOfWhatAnUnorderedSinkHasParked(t *testing.T) {
	simulate(t, 1, func(w *world) {
		old := w.newEndpoint(drain.Options{BatchRecords: 1}, sinks.Abilities{OneByOne: true})
		old.refuses[0] = 500
		w.configure(old)
		w.must(w.start())
		w.must(w.push(w.newEvents(0, 10, 10)))
		for key := 11; w.letters(deadletter.Failed) == 0; key++ { // it is parked once others have been accepted
			w.must(w.push(w.newEvents(0, key)))
			time.Sleep(10 * time.Second)
		}
		w.must(w.stop())

		added := w.orderedEndpoint()
		w.configure(old, added)
		w.must(w.start())
		time.Sleep(time.Minute)
		if w.hasArrived(added, w.events[0]) {
			w.t.Error("the added sink has the parked record")
		}
		removeAllButLast(w)
		w.settle()
		if !w.hasArrived(added, w.events[0]) {
			w.t.Error("the removed sink has left its record to nobody")
		}
	})
}

// A sink without an order key has no key queue in which the later records would wait for a requeued one.
func TestAStrictSinkGetsAParkedRecordBeforeThoseThatWaitForIt(t *testing.T) {
	for _, isOldRemoved := range []bool{false, true} {
		simulate(t, 1, func(w *world) {
			old := w.newEndpoint(drain.Options{OrderKey: "{.key}", BatchRecords: 1}, sinks.Abilities{OneByOne: true})
			old.refuses[0] = 500
			w.configure(old)
			w.must(w.start())
			w.must(w.push(w.newEvents(0, 10, 10, 10)))
			for key := 11; w.letters(deadletter.Failed) == 0; key++ {
				w.must(w.push(w.newEvents(0, key)))
				time.Sleep(10 * time.Second)
			}
			w.must(w.stop())

			strict := w.newEndpoint(drain.Options{NeverOvertake: true}, sinks.Abilities{KeepsOrder: true})
			strict.latency = time.Second
			if isOldRemoved {
				w.configure(strict)
			} else {
				w.configure(old, strict)
			}
			w.must(w.start())
			for range 600 {
				time.Sleep(100 * time.Millisecond)
				if w.hasArrived(strict, w.events[1]) && !w.hasArrived(strict, w.events[0]) {
					w.t.Fatalf("the parked record was overtaken; its sink was removed: %t", isOldRemoved)
				}
			}
			if !w.hasArrived(strict, w.events[2]) {
				w.t.Error("the records of the key have not arrived")
			}
		})
	}
}

// The endpoint has had every record under the sink's old name. A copy of the parked one would be its last.
func TestARenamedSinkGetsNoCopyFromASinkWithAnotherOrder(t *testing.T) {
	orders := map[string]drain.Options{"strict": {NeverOvertake: true}, "another key": {OrderKey: "{.pad}"}}
	for name, order := range orders {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(w *world) {
				other := w.newEndpoint(drain.Options{OrderKey: "{.key}", BatchRecords: 1}, sinks.Abilities{OneByOne: true})
				other.refuses[0] = 500
				renamed := w.newEndpoint(order, sinks.Abilities{KeepsOrder: true})
				w.configure(other, renamed)
				w.must(w.start())
				w.must(w.push(w.newEvents(0, 10)))
				for key := 11; w.letters(deadletter.Failed) == 0; key++ {
					w.must(w.push(w.newEvents(0, key)))
					time.Sleep(10 * time.Second)
				}
				w.must(w.stop())

				renamed.name = "renamed"
				w.configure(other, renamed)
				w.must(w.start())
				w.cutPower(vfstest.KeepNone) // the next start can no longer see that a sink was removed
				w.must(w.start())
				time.Sleep(time.Minute)
				w.locked(func() {
					if renamed.arrivals != renamed.firstTime || !renamed.arrived[0] {
						w.t.Errorf("%d records have arrived %d times", renamed.firstTime, renamed.arrivals)
					}
				})
				w.settle()
			})
		})
	}
}

func TestASinkThatRegainsASourceWithoutAKeyCountsItsLettersOnce(t *testing.T) {
	returns := map[string]func(*world){
		"while it runs": (*world).restoreKeys,
		"at the next start": func(w *world) {
			w.must(w.stop())
			w.lacksKeys = false
			w.must(w.start())
		},
		"after another start": func(w *world) {
			w.must(w.stop())
			w.must(w.start())
			w.restoreKeys()
		},
	}
	for name, returnKey := range returns {
		for _, wait := range []time.Duration{time.Minute, readTimeout + time.Minute} {
			t.Run(fmt.Sprint(name, "/", wait), func(t *testing.T) {
				simulate(t, 1, func(w *world) {
					w.addKey()
					regaining(w)
					w.addKey()
					w.lacksKeys = true
					w.period.changedWithoutKeys = true
					w.must(w.start())
					time.Sleep(wait)
					returnKey(w)
					w.settle()
				})
			})
		}
	}
}
