package engine_test

import (
	"fmt"
	"log/slog"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab/record"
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

// A sink that takes only some sources reads its backlog once to count it. After the repair, that read races with the
// log's own, and comes first in about a third of the runs.
func TestTheBacklogIsCountedAgainOnceASegmentCanBeRead(t *testing.T) {
	play := func(w *world) {
		first, removed := w.orderedEndpoint(), w.orderedEndpoint()
		first.name = "first"
		removed.outage = unreachable
		removed.sources = record.SetOf(0)
		w.configure(first, removed)
		for range 2 { // Each run has its own segment.
			w.must(w.start())
			w.must(w.push(w.newEvents(0, 0, 1, 2, 3, 4)))
			time.Sleep(time.Second)
			w.must(w.stop())
		}
		w.configure(first)
		w.inject(vfstest.Fault{Kinds: vfstest.OpenRead, Name: "shard_00/seg_00000001-*", Sticky: true, Err: syscall.EIO})
		w.must(w.start())
		time.Sleep(10 * time.Second)
		w.repairDisk(vfstest.KeepAll)
		time.Sleep(10 * time.Second)
		if left, want := w.engine.Removed[0].Remainder(nil), len(w.missingAt(removed)); left.Waiting != int64(want) {
			w.t.Errorf("%d records wait for the removed sink, want %d", left.Waiting, want)
		}
		w.settle()
	}
	for seed := range uint64(20) {
		simulate(t, seed, play)
	}
}

func TestADiscardOfARemovedSinkAdmitsThatItsCountIsTooLow(t *testing.T) {
	for _, isUnread := range []bool{false, true} {
		simulate(t, 1, func(w *world) {
			var output strings.Builder
			w.log = slog.New(slog.NewTextHandler(&output, nil))
			healthy, _ := withBacklog(w)
			w.must(w.stop())
			w.configure(healthy)
			if isUnread {
				w.inject(vfstest.Fault{Kinds: vfstest.OpenRead, Name: "shard_00/seg_*", Sticky: true, Err: syscall.EIO})
			}
			w.must(w.start())
			n, err := w.engine.DiscardRemoved(w.engine.Removed[0])
			w.must(err)
			w.faults.Clear()
			w.must(w.stop())
			admits := strings.Contains(output.String(), "more records than it can count")
			if admits != isUnread || admits != (n < 8) {
				w.t.Errorf("it has counted %d of 8 records, with this log output:\n%s", n, &output)
			}
		})
	}
}
