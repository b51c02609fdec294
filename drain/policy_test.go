package drain

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

func TestOptionsAreChecked(t *testing.T) {
	for _, tc := range []struct {
		name string
		opts Options
		want string
	}{
		{
			"batch records",
			Options{BatchRecords: 1<<20 + 1},
			"drain.batch_records: 1048577 is not between 1 and 1048576",
		},
		{"batch bytes", Options{BatchBytes: -1}, "drain.batch_bytes: -1B is not"},
		{"in flight", Options{MaxInFlight: 65}, "drain.max_in_flight: 65 is not"},
		{"max age", Options{MaxAge: -time.Second}, "drain.max_age: -1s is negative"},
		{"rate", Options{RateLimit: -2}, "drain.rate_limit: -2 is negative"},
		{
			"back-off",
			Options{BackoffMin: time.Minute, BackoffMax: time.Second},
			"drain.backoff_max: 1s is less than backoff_min, 1m",
		},
		{"sink timeout", Options{SinkTimeout: -1}, "drain.sink_timeout: -1ns is less than 1µs"},
		{"hold", Options{HoldInterval: -1}, "drain.hold_interval: -1ns is less"},
	} {
		if _, err := New[Shard](nil, scripted(acceptAll), nil, tc.opts); err == nil ||
			!strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v, want %q in it", tc.name, err, tc.want)
		}
	}
	got, err := Options{}.fill()
	if err != nil || got.BatchRecords != 1000 || got.BatchBytes != 4<<20 || got.Linger != 200*time.Millisecond ||
		got.MaxInFlight != 4 ||
		got.BackoffMin != 100*time.Millisecond || got.BackoffMax != 5*time.Second ||
		got.HoldInterval != 30*time.Second {
		t.Errorf("defaults: %+v, %v", got, err)
	}
}

// Unless the sink returns one valid outcome per record, the whole batch is retried with the same
// key.
func TestInvalidOutcomesCauseRetry(t *testing.T) {
	for name, out := range map[string][]sinks.Outcome{
		"none":       nil,
		"too few":    sinks.Same(2, delivered),
		"too many":   sinks.Same(4, delivered),
		"an invalid": {delivered, delivered, {}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fixture) {
				b.push(0, "a", "b", "c")
				calls := atomic.Int32{}
				var keys []record.ID
				s := sinkFunc(func(ctx context.Context, batch sinks.Batch) []sinks.Outcome {
					keys = append(keys, batch.Key)
					if calls.Add(1) == 1 {
						return out
					}
					return acceptAll(ctx, batch)
				})
				b.run(s, Options{})
				advance(time.Second)
				st := b.shard(0)
				if st.BadOutcomes != 1 || st.Delivered != 3 || st.Retried != 3 || st.Attempts != 2 ||
					keys[0] != keys[1] {
					t.Errorf("%+v", st)
				}
				b.close()
			})
		})
	}
}

// With one batch in flight, records arrive in order despite failures.
func TestStrictOrder(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		want := numbered(0, 300)
		b.push(0, want...)
		calls := 0
		s := scripted(func(ctx context.Context, batch sinks.Batch) []sinks.Outcome {
			switch calls++; {
			case calls%3 == 0:
				return sinks.Same(len(batch.Records), fails(sinks.Split, 413))
			case calls%2 == 0:
				return sinks.Same(len(batch.Records), fails(sinks.Retry, 500))
			}
			return acceptAll(ctx, batch)
		})
		b.run(s, Options{BatchRecords: 20, MaxInFlight: 1})
		advance(time.Hour)
		dead := map[string]bool{} // single records that got a 413
		for _, l := range b.letters() {
			dead[string(l.Payload)] = true
		}
		want = slices.DeleteFunc(want, func(p string) bool { return dead[p] })
		if !slices.Equal(s.order, want) {
			t.Errorf("the order was %.500v", s.order)
		}
		b.close()
	})
}

// Batches start in order, at most MaxInFlight run concurrently, and a slow one does not block the
// others.
func TestWindow(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		want := numbered(0, 100)
		b.push(0, want...)
		var mu sync.Mutex
		running, most := 0, 0
		blocked := make(chan struct{})
		s := scripted(func(ctx context.Context, batch sinks.Batch) []sinks.Outcome {
			mu.Lock()
			running++
			most = max(most, running)
			mu.Unlock()
			if string(batch.Records[0].Payload) == "r00000" {
				<-blocked
			}
			<-time.After(10 * time.Millisecond)
			mu.Lock()
			running--
			mu.Unlock()
			return acceptAll(ctx, batch)
		})
		b.run(s, Options{BatchRecords: 10, MaxInFlight: 3})
		advance(10 * time.Second)
		if n := len(s.calls()); n != 10 {
			t.Errorf("%d batches started while the first is blocked, want all 10", n)
		}
		if st := b.shard(0); st.InFlight != 10 || st.InFlightRecords != 10 || st.Confirmed.Index != 1 {
			t.Errorf("while the first waits: %+v", st)
		}
		close(blocked)
		advance(10 * time.Second)
		if most != 3 {
			t.Errorf("%d concurrent calls, want 3", most)
		}
		for i, a := range s.calls()[3:] {
			if got := string(a.batch.Records[0].Payload); got < fmt.Sprintf("r%05d", 10*i) {
				t.Errorf("batch %d begins with %s", i+3, got)
			}
		}
		s.wantOnce(t, want)
		b.close()
	})
}

// A batch ends before the record that would exceed BatchBytes. An oversized record is sent alone.
func TestBatchBytes(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		b.push(0, strings.Repeat("a", 40), strings.Repeat("b", 40), strings.Repeat("c", 40),
			strings.Repeat("d", 500), "e", "f")
		s := scripted(acceptAll)
		b.run(s, Options{BatchBytes: 100, MaxInFlight: 1})
		advance(time.Second)
		var sizes []int
		for _, a := range s.calls() {
			sizes = append(sizes, len(a.batch.Records))
		}
		if !slices.Equal(sizes, []int{2, 1, 1, 2}) {
			t.Errorf("batches of %v records, want 2, 1, 1, 2", sizes)
		}
		b.close()
	})
}

func TestNoLinger(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		s := scripted(acceptAll)
		b.run(s, Options{Linger: -1})
		b.push(0, "a")
		synctest.Wait()
		if n := len(s.calls()); n != 1 {
			t.Errorf("%d batches sent immediately, want 1", n)
		}
		b.close()
	})
}

func TestPauseAndResume(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		s := scripted(acceptAll)
		b.run(s, Options{})
		b.drain.Pause()
		b.push(0, "a")
		advance(time.Hour)
		if st := b.shard(0); len(s.calls()) != 0 || st.State != Paused || !b.drain.Stats().Paused {
			t.Errorf("paused: %d calls, %+v", len(s.calls()), st)
		}
		b.drain.Resume()
		synctest.Wait()
		if st := b.shard(0); len(s.calls()) != 1 || st.State != Idle || b.drain.Stats().Paused {
			t.Errorf("resumed: %d calls, %+v", len(s.calls()), st)
		}
		b.close()
	})
}

func TestRateLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := openFixture(t, vfstest.NewDisk(), vfstest.NewDisk(), 2)
		b.push(0, numbered(0, 3000)...)
		b.push(1, numbered(3000, 3000)...)
		s := scripted(acceptAll)
		b.run(s, Options{RateLimit: 100})
		advance(30 * time.Second)
		got := b.shard(0).Delivered + b.shard(1).Delivered
		if got < 2900 || got > 3200 {
			t.Errorf("%d records in 30 s, want about 3,000", got)
		}
		if b.shard(0).Delivered < 500 || b.shard(1).Delivered < 500 {
			t.Errorf("the shards got %d and %d of it", b.shard(0).Delivered, b.shard(1).Delivered)
		}
		b.close()
	})
}

// Expired records are counted and not sent. Dead letters do not expire.
func TestMaxAge(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		up := atomic.Bool{}
		s := scripted(func(ctx context.Context, batch sinks.Batch) []sinks.Outcome {
			if !up.Load() {
				return sinks.Same(len(batch.Records), fails(sinks.Retry, 500))
			}
			return acceptAll(ctx, batch)
		})
		b.run(s, Options{MaxAge: time.Hour, BatchRecords: 3, MaxInFlight: 1})
		b.push(0, "old 1", "old 2")
		advance(10 * time.Minute)
		b.push(0, "newer 1", "newer 2") // a new batch: linger has already flushed the old records
		advance(55 * time.Minute)
		if st := b.shard(0); st.Expired != 2 || st.InFlightRecords != 2 {
			t.Errorf("after 65 minutes: %+v", st)
		}
		up.Store(true)
		advance(3 * time.Minute)
		s.wantOnce(t, []string{"newer 1", "newer 2"})
		if st := b.shard(0); st.Delivered+st.Expired != 4 || st.State != Idle ||
			b.log.Shards()[0].Stats().BacklogRecords != 0 {
			t.Errorf("in the end: %+v", st)
		}
		b.halt()
		advance(2 * time.Hour)
		ids := b.push(0, "dead")
		b.run(scripted(poison(fails(sinks.Reject, 400), "dead")), Options{MaxAge: time.Hour})
		advance(time.Second)
		b.halt()
		advance(2 * time.Hour)
		if _, err := b.dead.Requeue(t.Context(), ids...); err != nil {
			t.Fatal(err)
		}
		s = scripted(acceptAll)
		b.run(s, Options{MaxAge: time.Hour})
		advance(time.Second)
		s.wantOnce(t, []string{"dead"})
		b.close()
	})
}

// Letters requeued while the drain runs are delivered in single-shard batches and removed from the
// store.
func TestRequeueWhileRunning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := openFixture(t, vfstest.NewDisk(), vfstest.NewDisk(), 2)
		accept := atomic.Bool{}
		s := scripted(func(ctx context.Context, batch sinks.Batch) []sinks.Outcome {
			if accept.Load() {
				return acceptAll(ctx, batch)
			}
			out := sinks.Same(len(batch.Records), fails(sinks.Reject, 400))
			for i := range out {
				out[i].Isolated = true
			}
			return out
		})
		b.run(s, Options{BatchRecords: 8})
		ids := append(b.push(0, numbered(0, 50)...), b.push(1, numbered(50, 50)...)...)
		advance(time.Second)
		if n := len(b.letters()); n != 100 {
			t.Fatalf("%d letters, want 100", n)
		}
		accept.Store(true)
		first := len(s.calls())
		for i := range 4 {
			if n, err := b.dead.Requeue(t.Context(), ids[i*25:i*25+25]...); n != 25 || err != nil {
				t.Fatalf("Requeue: %d, %v", n, err)
			}
		}
		advance(10 * time.Second)
		if n := len(b.letters()); n != 0 {
			t.Errorf("%d letters are left", n)
		}
		s.wantOnce(t, numbered(0, 100))
		for _, a := range s.calls()[first:] {
			want := fmt.Sprintf("shard_%02d/", a.batch.Shard)
			for _, r := range a.batch.Records {
				if !strings.HasPrefix(r.Segment, want) {
					t.Errorf("a record of %s is in a batch of shard %d", r.Segment, a.batch.Shard)
				}
			}
		}
		if st := b.drain.Stats().Requeued; st.Delivered != 100 || st.State != Idle || st.InFlightRecords != 0 {
			t.Errorf("stats: %+v", st)
		}
		b.close()
	})
}

// A letter in flight is not sent twice if it or another letter is requeued in the meantime.
func TestRequeueWhileRedelivering(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		accept := atomic.Bool{}
		s := scripted(func(ctx context.Context, batch sinks.Batch) []sinks.Outcome {
			if accept.Load() {
				<-time.After(10 * time.Second)
				return acceptAll(ctx, batch)
			}
			return sinks.Same(len(batch.Records), fails(sinks.Reject, 400))
		})
		b.run(s, Options{})
		ids := b.push(0, "a", "b")
		advance(time.Second)
		accept.Store(true)
		for i := range 2 {
			if _, err := b.dead.Requeue(t.Context(), ids[:i+1]...); err != nil {
				t.Fatal(err)
			}
			advance(time.Second)
		}
		advance(time.Minute)
		s.wantOnce(t, []string{"a", "b"})
		if n := len(b.letters()); n != 0 {
			t.Errorf("%d letters are left", n)
		}
		b.close()
	})
}

// A requeued letter is delivered only once, even if the store fails to record the delivery at
// first.
func TestRequeueWithAFailingStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := vfstest.NewInjector(vfstest.NewDisk())
		b := openFixture(t, vfstest.NewDisk(), in, 1)
		ids := b.push(0, "a")
		accept := atomic.Bool{}
		s := scripted(func(ctx context.Context, batch sinks.Batch) []sinks.Outcome {
			if accept.Load() {
				in.Add(vfstest.Fault{Kinds: vfstest.SyncData, Err: errInjected, Sticky: true})
				return acceptAll(ctx, batch)
			}
			return sinks.Same(len(batch.Records), fails(sinks.Reject, 400))
		})
		b.run(s, Options{})
		advance(time.Second)
		accept.Store(true)
		if _, err := b.dead.Requeue(t.Context(), ids...); err != nil {
			t.Fatal(err)
		}
		advance(time.Hour)
		if n := len(b.letters()); n != 1 {
			t.Errorf("%d letters while the store fails, want 1", n)
		}
		in.Clear()
		advance(2 * time.Minute)
		if n := len(b.letters()); n != 0 {
			t.Errorf("%d letters when the store works retry, want none", n)
		}
		s.wantOnce(t, []string{"a"})
		b.close()
	})
}

func TestRunOnce(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		b.run(scripted(acceptAll), Options{})
		synctest.Wait()
		if err := b.drain.Run(t.Context()); err == nil {
			t.Error("a second Run returned nil")
		}
		b.close()
	})
}

func TestObserverIsNotifiedOfDeadLetters(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		b.push(0, "bad")
		var mu sync.Mutex
		var reported []string
		b.run(scripted(poison(fails(sinks.Reject, 422), "bad")),
			Options{Observer: Observer{DeadLettered: func(shard, n int, reason string) {
				mu.Lock()
				defer mu.Unlock()
				reported = append(reported, fmt.Sprint(shard, n, reason))
			}}})
		advance(time.Second)
		mu.Lock()
		if !slices.Equal(reported, []string{"0 1reject 422"}) {
			t.Errorf("reported %q", reported)
		}
		mu.Unlock()
		b.close()
	})
}
