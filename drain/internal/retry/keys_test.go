package retry

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
)

// The store does not change when the log lets go of its copy.
func TestAKeyMovesOnOnceItsFirstLetterHasLeftTheLog(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.add(4, deadletter.Letter{Parked: true})
		r.route.Order.OrderKey = "{.key}"
		r.inLog = tally.Ranges{tally.Run(wab.Position{}, 1)}
		r.start(acceptAll)
		r.after(time.Minute)
		r.locked(func() { r.inLog = nil })
		if got := r.after(time.Minute); !slices.Equal(got, []uint64{1, 3, 0, 2}) {
			t.Errorf("delivered: %v", got)
		}
	})
}

func TestALetterThatCannotBeReadKeepsItsPlaceInItsKey(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.keys = 1
		r.add(3, deadletter.Letter{Parked: true})
		r.route.Order.OrderKey = "{.key}"
		faults := vfstest.NewInjector(r.disk.FS)
		faults.Add(vfstest.Fault{Kinds: vfstest.OpenRead, At: 2, Err: errInjected}) // the first read is the scan
		r.disk.FS = faults
		r.start(acceptAll)
		if got := r.after(5 * time.Minute); !slices.Equal(got, []uint64{0, 1, 2}) || len(faults.Fired()) != 1 {
			t.Errorf("delivered after %d failed reads: %v", len(faults.Fired()), got)
		}
	})
}

// A shard can notice a stop later than the queue does. Until then it sends every key that a loaded queue lacks.
func TestAScanThatAStopCutsShortLetsNoRecordOvertakeALetter(t *testing.T) {
	for name, orderKey := range map[string]string{"with an order key": "{.key}", "without one": ""} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				r.add(3, deadletter.Letter{Parked: true})
				r.route.Order.OrderKey = orderKey
				gate := vfstest.NewGate()
				faults := vfstest.NewInjector(r.disk.FS)
				faults.Add(vfstest.Fault{Kinds: vfstest.OpenRead, At: 1, Gate: gate}) // the first read is the scan
				r.disk.FS = faults
				r.start(acceptAll)
				<-gate.Reached()

				halt := r.halt
				r.halt = func() {}
				go func() {
					synctest.Wait() // the queue has then noticed the stop
					gate.Release()
				}()
				halt()
				if r.wasLoaded {
					t.Error("the queue has claimed to know the letters that it has not read")
				}
			})
		})
	}
}

// Two directories that were merged number their segments alike, so only the run tells such letters apart.
func TestLettersOfTwoRunsAtOnePositionAreAllDelivered(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.keys = 1
		for run := range uint64(2) {
			letter := deadletter.Letter{Parked: true}
			letter.Segment = segfile.Name{Number: 1, Run: run + 1}.Address(0)
			r.add(2, letter)
		}
		r.route.Order.OrderKey = "{.key}"
		r.start(acceptAll)
		if got := r.after(5 * time.Minute); !slices.Equal(got, []uint64{0, 0, 1, 1}) {
			t.Errorf("delivered: %v", got)
		}
	})
}
