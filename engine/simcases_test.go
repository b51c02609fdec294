package engine_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/drain/deadletter"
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
	for _, wait := range []time.Duration{readTimeout - time.Minute, readTimeout + time.Minute} {
		t.Run(fmt.Sprint(wait), func(t *testing.T) {
			simulate(t, 1, func(w *world) {
				withLockedSpill(w)
				locked, added := w.endpoints[0], w.orderedEndpoint()
				w.configure(locked, added)
				isOver := wait > readTimeout
				for _, e := range w.events {
					e.mayBeLate = isOver
				}
				w.must(w.start())
				later := w.newEvents(0, 0)
				w.must(w.push(later))
				time.Sleep(wait)
				hold := w.engine.Deliveries[0].Hold()
				if w.hasArrived(locked, later[0]) != isOver || strings.Contains(hold, "encryption key") == isOver {
					w.t.Errorf("it has the later record: %t; its hold: %q", w.hasArrived(locked, later[0]), hold)
				}
				if hold := w.engine.Deliveries[1].Hold(); hold != "" {
					w.t.Errorf("the other sink is held: %s", hold)
				}
				w.settle()
			})
		})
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
