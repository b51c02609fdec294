package handoff

import (
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/vfstest"
)

func (p *pod) failMarkers(kinds vfstest.Kind) {
	p.faults.Add(vfstest.Fault{Kinds: kinds, Name: markerPrefix + "*", Sticky: true, Err: syscall.EIO})
}

func TestARestartContinuesABacklogThatBeganDuringADiskFault(t *testing.T) {
	ends := map[string]func(*pod){
		"a stop at once": func(p *pod) { p.stop() },
		"a later kill": func(p *pod) {
			time.Sleep(simInterval)
			p.kill()
		},
	}
	kinds := map[string]vfstest.Kind{"create": vfstest.Create, "sync": vfstest.SyncData, "rename": vfstest.Rename}
	for ending, end := range ends {
		for failing, kind := range kinds {
			t.Run(failing+" and "+ending, func(t *testing.T) {
				simulate(t, 1, func(w *world) {
					w.setOutage(true)
					p := w.start()
					p.failMarkers(kind)
					p.push(20)
					time.Sleep(3 * copyTime)
					w.wantStatus(p, "all copies", func(h *Status) bool { return h.CopiedRecords == 20 })
					if n := strings.Count(p.log.String(), "the backlog's name"); n != 1 {
						t.Errorf("the fault was logged %d times", n)
					}
					p.faults.Clear()
					end(p)
					w.restart(p.volume)
					time.Sleep(2 * leaseTime)
					w.setOutage(false)
					w.settle(time.Minute)
					w.wantDuplicates(0)
				})
			})
		}
	}
}

// The next start might not know of the loss, and would then delete the only copy.
func TestABacklogWithALostRecordIsDisownedAfterADiskFault(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.setOutage(true)
		p := w.start().push(20)
		time.Sleep(copyTime)
		p.push(20).stop()
		names := p.volume.files(markerPrefix)
		p.volume.isDisordered = true
		p.volume.damageRecord(w, "shard_00/seg_")

		p = w.restart(p.volume)
		p.failMarkers(vfstest.Remove)
		time.Sleep(copyTime)
		if len(names) != 1 || !slices.Contains(p.volume.files(markerPrefix), names[0]) || len(p.faults.Fired()) == 0 {
			t.Fatalf("the fault has not kept the marker %q", names)
		}
		p.faults.Clear()
		time.Sleep(simInterval)
		if slices.Contains(p.volume.files(markerPrefix), names[0]) {
			t.Errorf("%s is left", names[0])
		}
		w.setOutage(false)
		w.settle(3 * time.Minute)
	})
}
