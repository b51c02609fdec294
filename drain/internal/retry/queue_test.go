package retry

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/drain/internal/route"
	"github.com/weir-agent/weir/drain/internal/schedule"
	"github.com/weir-agent/weir/drain/internal/send"
	"github.com/weir-agent/weir/internal/delivery/order"
	"github.com/weir-agent/weir/internal/delivery/threshold"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

func TestALargeRequeueKeepsItsOrderAcrossAnOutageAndARestart(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		const n = blockRecords + 1000
		r.add(n, deadletter.Letter{Attempts: 1, Requeued: true, Status: 400})
		r.route.Batch.Records = 16 // the letters in flight count too
		r.start(failing(sinks.Outcome{Verdict: sinks.Retry, Unsent: true}, func(record.Record) bool { return true }))
		r.after(time.Minute)
		r.halt()

		r.route.Batch.Records = 1000
		r.route.Order.MaxInFlight = 1
		r.start(acceptAll)
		if got := r.after(time.Second); len(got) != n || !slices.IsSorted(got) || r.store.Stats().Letters != 0 {
			t.Errorf("letters are missing or out of order: %d delivered, %+v", len(got), r.store.Stats())
		}
	})
}

// Every second letter fails again, which is far more than the schedule holds.
func TestALargeRequeueThatFailsAgain(t *testing.T) {
	testtier.Measurement(t)
	for name, failure := range map[string]sinks.Outcome{
		"named":     {Verdict: sinks.Reject, Status: 400, Isolated: true},
		"rejected":  {Verdict: sinks.Reject, Status: 400},
		"error":     {Verdict: sinks.Retry, Status: 500},
		"throttled": {Verdict: sinks.Retry, Status: 429},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				const n = 1400
				r.add(n, deadletter.Letter{Attempts: 1, Requeued: true, Status: failure.Status})
				var repaired atomic.Bool
				r.route.Order.MaxInFlight = 1
				r.start(failing(failure, func(r record.Record) bool { return r.Index%2 == 0 && !repaired.Load() }))
				if got := len(r.after(6 * time.Hour)); got != n/2 {
					t.Errorf("%d of the %d good letters are delivered", got, n/2)
				}
				st := r.store.Stats()
				dead := st.Letters - st.Parked - st.Requeued
				repaired.Store(true)
				if got := len(r.after(2 * time.Hour)); got+int(dead) != n || r.store.Stats().Letters != dead {
					t.Errorf("%d letters are delivered and %d final, of %d", got, dead, n)
				}
			})
		})
	}
}

func TestAFailedScanIsRepeatedWithAndWithoutAnOrderKey(t *testing.T) {
	for _, orderKey := range []string{"", "{.key}"} {
		withRig(t, func(t *testing.T, r *rig) {
			r.add(3, deadletter.Letter{Parked: true})
			r.route.Order.OrderKey = orderKey
			faults := vfstest.NewInjector(r.disk.FS)
			faults.Add(vfstest.Fault{Kinds: vfstest.OpenRead, Err: errInjected})
			r.disk.FS = faults
			r.start(acceptAll)
			if got := r.after(5 * time.Minute); len(got) != 3 || len(faults.Fired()) != 1 {
				t.Errorf("with the order key %q, delivered after %d failed reads: %v", orderKey, len(faults.Fired()), got)
			}
		})
	}
}

// weir drain wait takes an idle retry queue to mean that every letter has had its attempt.
func TestTheRetryQueueIsNotIdleWhileItLooksForRequeuedLetters(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.able.Stream = func(*record.Record) sinks.Stream {
			time.Sleep(time.Second) // a slow scan
			return sinks.Stream{}
		}
		state := func() (state send.State) {
			r.locked(func() { state = r.status.Health.State })
			return state
		}
		r.start(acceptAll)
		for _, id := range r.add(2, deadletter.Letter{Attempts: 1}) { // the second scan waits for the pause after the first
			_, err := r.store.Requeue(t.Context(), id)
			r.must(err)
			for r.after(0); r.store.Has(id); r.after(100 * time.Millisecond) {
				if state() != send.Delivering && !t.Failed() {
					t.Errorf("the state is %v while a letter is untried", state())
				}
			}
		}
		if state() != send.Idle {
			t.Errorf("the state is %v without letters", state())
		}
	})
}

func TestTheFirstLetterOfAKeyBlocksOnlyThatKey(t *testing.T) {
	isFirst := func(r record.Record) bool { return r.Index == 0 }
	for _, cause := range []string{"it fails", "it is still in the log"} {
		t.Run(cause, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				ids := r.add(6, deadletter.Letter{Parked: true})
				r.route.Order.OrderKey = "{.key}"
				respond := failing(sinks.Outcome{Verdict: sinks.Retry, Status: 500}, isFirst)
				if cause != "it fails" {
					respond = acceptAll
					r.inLog = tally.Ranges{tally.Run(wab.Position{}, 1)}
				}
				r.start(respond)
				if got := r.after(time.Minute); !slices.Equal(got, []uint64{1, 3, 5}) {
					t.Errorf("delivered: %v", got)
				}
				var keys []KeyStatus
				r.VisitKeys(func(k KeyStatus) { keys = append(keys, k) })
				if len(keys) != 1 || keys[0].ID != ids[0] || keys[0].Letters != 3 || keys[0].Stuck != (cause == "it fails") {
					t.Errorf("keys: %+v", keys)
				}
				_, err := r.store.Drop(t.Context(), ids[0])
				r.must(err)
				if got := r.after(2 * time.Second); !slices.Equal(got, []uint64{1, 3, 5, 2, 4}) {
					t.Errorf("delivered after the drop: %v", got)
				}
			})
		})
	}
}

func TestAnotherSendersSuccessIsEvidenceAgainstAParkedRecord(t *testing.T) {
	quiet := route.Stream{Number: 1, Group: 1}
	for busy, want := range map[route.Stream]bool{{Number: 1, Group: 2}: true, {Number: 2, Group: 1}: false} {
		x := new(index)
		x.reset()
		now := time.Now()
		x.add(quiet, []deadletter.Letter{{Parked: true, Attempts: 1, Died: now}}, nil, now)
		success := schedule.Success{Start: now.Add(time.Minute), End: now.Add(time.Minute)}
		x.accepted(x.lane(busy.In(0)), success)
		if got := x.lanes[quiet.In(0)].queue.LastSuccess() == success; got != want {
			t.Errorf("a success of %+v counts: %v, want %v", busy, got, want)
		}
	}
}

// A shard may still be sending while the queue stops.
func TestAStoppedQueueBlocksEveryKey(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.route.Order.OrderKey = "{.key}"
		r.start(acceptAll)
		isBlocked := func() bool { return r.KeysInStore(pace.Lane{}, []order.ID{1})[1] }
		if r.after(time.Second); isBlocked() {
			t.Error("a key without letters is blocked")
		}
		r.halt()
		r.halt = func() {}
		if !isBlocked() {
			t.Error("a key is free although its letters are unknown")
		}
	})
}

func TestTheLettersOfKeysShareReadsAndWrites(t *testing.T) {
	const n = 6000
	for _, keys := range []int{1, 7, n} {
		withRig(t, func(t *testing.T, r *rig) {
			r.keys = keys
			r.add(n, deadletter.Letter{Requeued: true, Reason: strings.Repeat("x", 1000)})
			r.route.Order.OrderKey = "{.key}"
			r.capacity = threshold.ScheduledLetters.Default()
			r.start(acceptAll)
			got := r.after(time.Minute)
			if reads := r.disk.reads.Load(); len(got) != n || reads > 10 || r.removals > n/100 {
				t.Errorf("%d keys: %d letters took %d reads and %d removals", keys, len(got), reads, r.removals)
			}
		})
	}
}
