package drain

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// requeueReversed stores requeued letters in the opposite of the log's order.
func (b *fixture) requeueReversed(payloads []string, status int) {
	var letters []deadletter.Letter
	for i, payload := range slices.Backward(payloads) {
		l := deadletter.Letter{Attempts: 1, Died: time.Now(), Requeued: true, Status: status}
		l.Payload = []byte(payload)
		l.Index = uint64(i)
		l.ID = record.ComputeID(l.Segment, l.Index, l.Payload)
		letters = append(letters, l)
	}
	if err := b.dead.Add(b.t.Context(), letters...); err != nil {
		b.t.Fatal(err)
	}
}

// runWithSmallSchedule starts the drain, and checks the size of the schedule at each call of the sink.
func (b *fixture) runWithSmallSchedule(sink sinks.Sink, opts Options) {
	const most = 4 * minScheduledInLane
	checked := sinkFunc(func(ctx context.Context, batch sinks.Batch) []sinks.Outcome {
		<-time.After(time.Millisecond)
		p := b.drain.parking
		p.mu.Lock()
		if n := len(p.letters); n > most && !b.t.Failed() {
			b.t.Errorf("%d letters are scheduled, want at most %d", n, most)
		}
		p.mu.Unlock()
		return sink.Deliver(ctx, batch)
	})
	d, err := New(b.log.Shards(), checked, b.dead, opts)
	if err != nil {
		b.t.Fatal(err)
	}
	d.parking.capacity = minScheduledInLane
	ctx, cancel := context.WithCancel(b.t.Context())
	b.drain, b.stop, b.ended = d, cancel, make(chan error, 1)
	go func() { b.ended <- d.Run(ctx) }()
}

func TestALargeRequeueKeepsItsOrderAcrossAnOutageAndARestart(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		want := numbered(0, blockRecords+1000)
		b.requeueReversed(want, 400)
		b.runWithSmallSchedule(sinkFunc(func(_ context.Context, batch sinks.Batch) []sinks.Outcome {
			return sinks.Same(len(batch.Records), sinks.Outcome{Verdict: sinks.Retry, Unsent: true})
		}), Options{BatchRecords: 16}) // the letters in flight count too
		advance(time.Minute)
		b.halt()

		s := scripted(acceptAll)
		b.runWithSmallSchedule(s, Options{MaxInFlight: 1})
		advance(time.Second)
		if !slices.Equal(s.order, want) || b.dead.Stats().Letters != 0 {
			t.Errorf("letters are missing or out of order: %d delivered, %+v", len(s.order), b.dead.Stats())
		}
		b.close()
	})
}

// Every second letter fails again, which is far more than the schedule holds.
func TestALargeRequeueThatFailsAgain(t *testing.T) {
	for name, failure := range map[string]sinks.Outcome{
		"named":     {Verdict: sinks.Reject, Status: 400, Isolated: true},
		"rejected":  {Verdict: sinks.Reject, Status: 400},
		"error":     {Verdict: sinks.Retry, Status: 500},
		"throttled": {Verdict: sinks.Retry, Status: 429},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fixture) {
				all := numbered(0, 1400)
				b.requeueReversed(all, failure.Status)
				var repaired atomic.Bool
				s := scripted(func(ctx context.Context, batch sinks.Batch) []sinks.Outcome {
					isBad := func(r record.Record) bool { return r.Index%2 == 0 && !repaired.Load() }
					if !failure.Isolated && slices.ContainsFunc(batch.Records, isBad) {
						return sinks.Same(len(batch.Records), failure)
					}
					out := acceptAll(ctx, batch)
					for i, r := range batch.Records {
						if isBad(r) {
							out[i] = failure
						}
					}
					return out
				})
				b.runWithSmallSchedule(s, Options{MaxInFlight: 1})
				advance(6 * time.Hour)
				if len(s.order) != len(all)/2 {
					t.Errorf("%d of the %d good letters are delivered", len(s.order), len(all)/2)
				}
				final := slices.DeleteFunc(b.letters(), func(l deadletter.Letter) bool { return l.Parked || l.Requeued })
				repaired.Store(true)
				advance(2 * time.Hour)
				if len(s.order)+len(final) != len(all) || len(b.letters()) != len(final) {
					t.Errorf("%d letters are delivered and %d final, of %d", len(s.order), len(final), len(all))
				}
				b.close()
			})
		})
	}
}

// weir drain wait takes an idle retry queue to mean that every letter has had its attempt.
func TestTheRetryQueueIsNotIdleWhileItLooksForRequeuedLetters(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		slowScan := func(*record.Record) sinks.Stream {
			<-time.After(time.Second)
			return sinks.Stream{}
		}
		b.run(&fleetSink{able: sinks.Abilities{Stream: slowScan}, got: map[string][]string{}}, Options{})
		for requeue := range 2 { // the second scan waits for the pause after the first
			l := deadletter.Letter{Attempts: 1, Died: time.Now()}
			l.Payload = []byte{'a' + byte(requeue)}
			l.ID = record.ComputeID(l.Segment, l.Index, l.Payload)
			if err := b.dead.Add(t.Context(), l); err != nil {
				t.Fatal(err)
			}
			if _, err := b.dead.Requeue(t.Context(), l.ID); err != nil {
				t.Fatal(err)
			}
			for advance(0); b.dead.Stats().Letters > 0; advance(100 * time.Millisecond) {
				if state := b.drain.Stats().Requeued.State; state != Delivering && !t.Failed() {
					t.Errorf("requeue %d: the state is %v while letters are untried", requeue, state)
				}
			}
		}
		if state := b.drain.Stats().Requeued.State; state != Idle {
			t.Errorf("the state is %v without letters", state)
		}
		b.close()
	})
}
