package engine_test

import (
	"testing"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks"
)

// withLockedLog leaves records in the WAL that need a missing key.
func withLockedLog(w *world, o drain.Options) {
	w.addKey()
	p := w.newEndpoint(o, sinks.Abilities{KeepsOrder: true})
	p.outage = unreachable
	w.configure(p)
	w.must(w.start())
	w.must(w.push(w.newEvents(0, 0, 0, 0)))
	w.must(w.stop())
	w.addKey()
	w.lacksKeys = true
	p.outage = 0
}

func TestNeverOvertakeWaitsForUnreadableRecordsUntilTheOperatorGivesUp(t *testing.T) {
	strict := drain.Options{NeverOvertake: true}
	for name, hide := range map[string]func(*world){
		"strict order": func(w *world) { withLockedLog(w, strict) },
		"an order key": func(w *world) { withLockedLog(w, drain.Options{OrderKey: "{.key}", NeverOvertake: true}) },
		"in the DLQ":   withLockedSpill,
		"after a crash": func(w *world) {
			w.addKey()
			p := w.newEndpoint(strict, sinks.Abilities{KeepsOrder: true})
			p.outage = unreachable
			w.configure(p)
			w.must(w.start())
			w.must(w.push(w.newEvents(0, 0, 0, 0)))
			w.cutPower(vfstest.KeepAll)
			w.addKey()
			w.lacksKeys = true
			p.outage = 0
		},
	} {
		for end, givesUp := range map[string]bool{"the key returns": false, "the operator gives up": true} {
			t.Run(name+"/"+end, func(t *testing.T) {
				simulate(t, 1, func(w *world) {
					w.isUnattended = true
					hide(w)
					for _, e := range w.events {
						e.mayBeLate = givesUp
					}
					w.must(w.start())
					later := w.newEvents(0, 0)
					w.must(w.push(later))
					time.Sleep(5 * readTimeout)
					if w.hasArrived(w.endpoints[0], later[0]) {
						w.t.Error("a later record has overtaken the unreadable ones")
					}
					if givesUp {
						w.engine.SkipUnreadable()
						time.Sleep(time.Minute)
						if !w.hasArrived(w.endpoints[0], later[0]) {
							w.t.Error("the sink has not gone on")
						}
					}
					w.settle()
				})
			})
		}
	}
}

func TestTheTimeoutAppliesAgainOnceNoSinkHasNeverOvertake(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.isUnattended = true
		withLockedLog(w, drain.Options{NeverOvertake: true})
		for _, e := range w.events {
			e.mayBeLate = true
		}
		w.must(w.start())
		later := w.newEvents(0, 0)
		w.must(w.push(later))
		w.must(w.engine.Deliveries[0].Restart(nil, &drain.Options{MaxInFlight: 1}))
		time.Sleep(readTimeout + time.Minute)
		if !w.hasArrived(w.endpoints[0], later[0]) {
			w.t.Error("the sink has not gone on after the timeout")
		}
		w.settle()
	})
}
