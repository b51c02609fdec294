package send

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/drain/internal/route"
	"github.com/weir-agent/weir/drain/internal/wait"
	"github.com/weir-agent/weir/internal/delivery/order"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

type sinkFunc func(context.Context, sinks.Batch) []sinks.Outcome

func (f sinkFunc) Deliver(ctx context.Context, b sinks.Batch) []sinks.Outcome { return f(ctx, b) }

func (sinkFunc) Close() error { return nil }

// rig is a loop, and what it has reported.
type rig struct {
	*Loop
	faults  []string
	results []Result
}

func (*rig) CallStarted()       {}
func (*rig) CallEnded(Result)   {}
func (r *rig) CallAbandoned()   { r.faults = append(r.faults, "abandoned") }
func (r *rig) InvalidOutcomes() { r.faults = append(r.faults, "invalid") }

func (r *rig) Panicked(bool, any) error {
	r.faults = append(r.faults, "panic")
	return errors.New("panic")
}

// startCall returns a loop with one call in flight.
func startCall(ctx context.Context, t *testing.T, sink sinkFunc) *rig {
	router := route.New(sinks.Abilities{}, route.Config{Order: order.Settings{MaxInFlight: 1}})
	sender := New(sink, router, Config{SinkTimeout: time.Minute, HangGrace: 5 * time.Second, StopTimeout: 10 * time.Second})
	r := new(rig)
	r.Loop = NewLoop(ctx, sender, Worker{Waker: wait.NewWaker(), Reporter: r, Activity: new(Activity)})
	permit, _ := r.Permit(pace.Lane{}, pace.Delivery, pace.Size{Records: 1}, time.Now())
	r.Call(permit, sinks.Batch{Records: make([]record.Record, 1)}, order.Rule{}, func(v Result) pace.Failure {
		r.results = append(r.results, v)
		return pace.None
	})
	t.Cleanup(func() {
		r.Close()
		if _, ok := sender.Pacer.pace.Ask(pace.Lane{}, pace.Delivery, time.Now()); !ok {
			t.Error("the permit was not returned")
		}
		time.Sleep(time.Hour) // virtual time, for a sink that hangs
	})
	return r
}

func acceptsAfter(d time.Duration) sinkFunc {
	return func(context.Context, sinks.Batch) []sinks.Outcome {
		time.Sleep(d)
		return sinks.Same(1, delivered)
	}
}

func awaitsCancel(ctx context.Context, _ sinks.Batch) []sinks.Outcome {
	<-ctx.Done()
	return sinks.Same(1, fails(sinks.Retry, 0))
}

func TestEachCallGetsOneResult(t *testing.T) {
	for name, tc := range map[string]struct {
		sink      sinkFunc
		delivered int
		after     time.Duration
		fault     string
	}{
		"accepts":    {acceptsAfter(time.Second), 1, time.Second, ""},
		"times out":  {awaitsCancel, 0, time.Minute, ""},
		"hangs":      {acceptsAfter(10 * time.Minute), 0, 65 * time.Second, "abandoned"},
		"panics":     {func(context.Context, sinks.Batch) []sinks.Outcome { panic("test") }, 0, 0, "panic"},
		"no outcome": {func(context.Context, sinks.Batch) []sinks.Outcome { return nil }, 0, 0, "invalid"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := startCall(t.Context(), t, tc.sink)
				r.Run(Task{Step: func(time.Time) Next {
					status := r.Status()
					if r.MaySend() != (status.Abandoned == 0) {
						t.Errorf("MaySend is %v with %+v", r.MaySend(), status)
					}
					return Next{Done: status.Quiet() && status.Abandoned == 0}
				}})
				if len(r.results) != 1 {
					t.Fatalf("%d results", len(r.results))
				}
				v := r.results[0]
				took := v.Ended.Sub(v.Permit.Started)
				if v.Delivered != tc.delivered || took != tc.after || strings.Join(r.faults, "") != tc.fault {
					t.Errorf("%d delivered after %v, with the faults %q", v.Delivered, took, r.faults)
				}
			})
		})
	}
}

func TestHowLongAStopWaits(t *testing.T) {
	for name, tc := range map[string]struct {
		sink      sinkFunc
		interrupt bool
		want      time.Duration
	}{
		"for an answer":      {acceptsAfter(time.Second), false, time.Second},
		"for a slow sink":    {awaitsCancel, false, 9 * time.Second},
		"for a hung sink":    {acceptsAfter(10 * time.Minute), false, 10 * time.Second},
		"after an interrupt": {awaitsCancel, true, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, stop := context.WithCancel(t.Context())
				defer stop()
				r, began, interrupts := startCall(ctx, t, tc.sink), time.Now(), make(chan func(), 2)
				if tc.interrupt {
					interrupts <- func() {}
					interrupts <- func() { t.Error("a loop that stops has taken an interrupt") }
				} else {
					stop()
				}
				r.Run(Task{Step: func(time.Time) Next { return Next{Interrupts: interrupts} }})
				if got := time.Since(began); got != tc.want || r.MaySend() {
					t.Errorf("got %v, want %v; MaySend is %v", got, tc.want, r.MaySend())
				}
			})
		})
	}
}
