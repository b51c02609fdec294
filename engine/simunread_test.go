package engine_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/vfstest"
)

// Without its key, weir cannot count the records of a segment that a crash has left unsealed.
func TestADiscardAdmitsThatItHasGivenUpRecordsThatItCannotCount(t *testing.T) {
	for _, sinks := range []int{1, 2} {
		for _, wait := range []time.Duration{time.Second, readTimeout + time.Minute} {
			t.Run(fmt.Sprint(sinks, " sinks/the key returns after ", wait), func(t *testing.T) {
				simulate(t, 1, func(w *world) {
					var endpoints []*endpoint
					for range sinks {
						p := w.orderedEndpoint()
						p.outage = unreachable
						endpoints = append(endpoints, p)
					}
					w.configure(endpoints...)
					w.addKey()
					w.must(w.start())
					w.must(w.push(w.newEvents(0, 0, 1, 2)))
					w.cutPower(vfstest.KeepAll)

					w.addKey()
					w.lacksKeys = true
					w.must(w.start())
					w.must(w.push(w.newEvents(0, 3, 4)))
					n, err := w.discard(0, 0)
					if n != 2 || err != nil {
						w.t.Errorf("discarded %d records, want the 2 that can be read: %v", n, err)
					}
					time.Sleep(wait)
					w.restoreKeys()
					w.settle()
					for _, e := range w.events[:5] { // the quarantine returns them only to a sink that lacks them
						if w.hasArrived(endpoints[0], e) {
							w.t.Errorf("record %d has arrived after its discard", e.number)
						}
					}
					for i, d := range w.engine.Deliveries {
						if b := w.balanceOf(d); b.AtLeast != (i == 0) {
							w.t.Errorf("the balance of %s is %+v", d.Name, b)
						}
					}
				})
			})
		}
	}
}
