package drain

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// able gives a script abilities.
type able struct {
	*script
	abilities sinks.Abilities
}

func (s able) Abilities() sinks.Abilities { return s.abilities }

func TestOnlyASinkThatReportsProgressHasNoDeadline(t *testing.T) {
	for _, reports := range []bool{false, true} {
		bubble(t, func(t *testing.T, b *fixture) {
			b.push(0, "slow")
			s := scripted(func(ctx context.Context, batch sinks.Batch) []sinks.Outcome {
				if _, has := ctx.Deadline(); has == reports {
					t.Errorf("reports progress: %v, has a deadline: %v", reports, has)
				}
				for range 10 {
					select {
					case <-time.After(25 * time.Second):
						batch.Progress()
					case <-ctx.Done():
						return sinks.Same(1, fails(sinks.Retry, 0))
					}
				}
				return acceptAll(ctx, batch)
			})
			b.run(able{s, sinks.Abilities{ReportsProgress: reports}}, Options{})
			advance(5 * time.Minute)
			if st := b.shard(0); (st.Delivered == 1) != reports {
				t.Errorf("reports progress: %v, %d delivered", reports, st.Delivered)
			}
			b.close()
		})
	}
}

func TestDiscardedItemsAreCountedAndNotKept(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		b.push(0, "a", "b")
		s := scripted(func(context.Context, sinks.Batch) []sinks.Outcome {
			return []sinks.Outcome{{Verdict: sinks.Delivered, ItemsDiscarded: 7, Reason: "too old"}, delivered}
		})
		var reported string
		b.run(s, Options{Observer: Observer{ItemsDiscarded: func(_, n int, why string) { reported += fmt.Sprint(n, why) }}})
		advance(time.Minute)
		if st := b.shard(0); st.ItemsDiscarded != 7 || st.Delivered != 2 || reported != "7too old" || len(b.letters()) > 0 {
			t.Errorf("reported %q, %d letters, %+v", reported, len(b.letters()), st)
		}
		b.close()
	})
}

// After one timeout the endpoint may have the batch, and knows it by its key.
func TestTimeoutsHalveTheRequestFromTheSecondOn(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		b.push(0, numbered(0, 8)...)
		s := scripted(func(_ context.Context, batch sinks.Batch) []sinks.Outcome {
			<-time.After(time.Second)
			return sinks.Same(len(batch.Records), sinks.Outcome{Verdict: sinks.Retry, TimedOut: true})
		})
		b.run(s, Options{MaxInFlight: 1})
		advance(9 * time.Second)
		var sizes []int
		for _, a := range s.calls() {
			sizes = append(sizes, len(a.batch.Records))
		}
		if !slices.Equal(sizes, []int{8, 8, 4, 2, 1}) { // and after each, the endpoint gets as long again
			t.Errorf("requests of %v records", sizes)
		}
		b.close()
	})
}

func byFirstWord(r *record.Record) sinks.Stream {
	word, _, _ := strings.Cut(string(r.Payload), " ")
	return sinks.Stream{Key: word, Ordered: word == "metric"}
}

// The backlog of the refused stream is far more than the window holds.
func TestARefusedStreamDoesNotHoldUpTheOthers(t *testing.T) {
	testtier.Measurement(t)
	later := fails(sinks.Retry, 429)
	later.RetryAfter = 30 * time.Second
	for _, o := range []sinks.Outcome{later, fails(sinks.Hold, 404), fails(sinks.Retry, 502)} {
		t.Run(o.Reason, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fixture) {
				var metrics []string
				pushMetrics := func(n int) {
					for range n {
						metrics = append(metrics, fmt.Sprint("metric ", len(metrics)))
					}
					b.push(0, metrics[len(metrics)-n:]...)
				}
				var repaired atomic.Bool
				s := scripted(func(ctx context.Context, batch sinks.Batch) []sinks.Outcome {
					<-time.After(10 * time.Millisecond)
					if anyContains(batch.Records, "metric") && !repaired.Load() {
						return sinks.Same(len(batch.Records), o)
					}
					return acceptAll(ctx, batch)
				})
				sink, opts := able{s, sinks.Abilities{Stream: byFirstWord}}, Options{BatchRecords: 4}
				pushMetrics(1000)
				b.run(sink, opts)
				advance(40 * time.Second)
				if n := len(b.letters()); n != 0 {
					t.Errorf("%d records have left the log, although nothing waits behind them", n)
				}

				b.push(0, "span 1")
				pushMetrics(1000)
				b.push(0, "span 2")
				advance(10 * time.Second)
				s.wantOnce(t, []string{"span 1", "span 2"})
				if !b.shard(0).OtherStreamsWork {
					t.Error("the stats do not say that other streams work")
				}
				advance(time.Minute)
				if n := len(s.calls()); o.Verdict == sinks.Hold && n > 20 {
					t.Errorf("%d requests in two minutes of a hold", n)
				}
				if n := b.log.Shards()[0].Stats().BacklogRecords; n != 0 {
					t.Errorf("the log keeps %d records", n)
				}
				if n := b.drain.Stats().Requeued.Deferred; n < len(metrics)/2 || n > len(metrics) {
					t.Errorf("%d records count as deferred, of %d", n, len(metrics))
				}

				b.halt()
				pushMetrics(10)
				repaired.Store(true)
				b.run(sink, opts)
				advance(time.Minute)
				if !slices.Equal(s.order[2:], metrics) || len(b.letters()) != 0 {
					t.Errorf("%d of %d metrics arrived, or not in order", len(s.order)-2, len(metrics))
				}
				if n := b.drain.Stats().Requeued.Deferred; n != 0 {
					t.Errorf("%d records still count as deferred", n)
				}
				b.close()
			})
		})
	}
}

// One wrong server among several rejects a good record until it is final. Then another rejection proves wrong.
func TestAWrongRejectionReprievesFinalLetters(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		var repaired atomic.Bool
		s := scripted(func(ctx context.Context, batch sinks.Batch) []sinks.Outcome {
			if anyContains(batch.Records, "unlucky") && !repaired.Load() {
				return sinks.Same(len(batch.Records), fails(sinks.Reject, 400))
			}
			return acceptAll(ctx, batch)
		})
		b.run(s, Options{})
		for _, p := range []string{"unlucky 1", "good", "unlucky 2"} {
			b.push(0, p)
			advance(2 * time.Second)
		}
		if st := b.dead.Stats(); st.Letters != 2 || st.Parked != 1 {
			t.Errorf("%+v, want a final letter and a parked one", st)
		}
		repaired.Store(true)
		advance(time.Minute)
		s.wantOnce(t, []string{"unlucky 1", "good", "unlucky 2"})
		b.close()
	})
}

func TestRequeuedLettersDoNotExpire(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		old := record.Record{Payload: []byte("old"), Appended: time.Now()}
		old.ID = record.ComputeID(old.Segment, old.Index, old.Payload)
		if err := b.dead.Add(t.Context(), deadletter.Letter{Record: old, Attempts: 1, Died: time.Now()}); err != nil {
			t.Fatal(err)
		}
		s := scripted(acceptAll)
		b.run(s, Options{MaxAge: time.Minute})
		advance(time.Hour)
		if _, err := b.dead.Requeue(t.Context(), old.ID); err != nil {
			t.Fatal(err)
		}
		advance(time.Second)
		s.wantOnce(t, []string{"old"})
		b.close()
	})
}

func TestEndLingerIsNotForLaterRecords(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		s := scripted(acceptAll)
		b.run(s, Options{Linger: time.Hour})
		b.push(0, "before")
		advance(time.Second)
		b.drain.EndLinger()
		advance(time.Second)
		b.push(0, "after")
		advance(time.Minute)
		s.wantOnce(t, []string{"before"})
		b.close()
	})
}

func TestNoRecordExpiresWhileItLingers(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		s := scripted(acceptAll)
		b.run(s, Options{Linger: 5 * time.Minute, MaxAge: time.Minute})
		b.push(0, "lone")
		advance(time.Hour)
		s.wantOnce(t, []string{"lone"})
		b.close()
	})
}
