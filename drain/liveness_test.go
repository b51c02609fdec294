package drain

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/vfs"
)

// There is no retry limit: delivery resumes soon after an outage of many hours.
func TestDeliveryResumesAfterALongOutage(t *testing.T) {
	testtier.Measurement(t)
	testtier.Extended(t)
	t.Parallel()
	for _, o := range []sinks.Outcome{fails(sinks.Retry, 0), fails(sinks.Retry, 503), fails(sinks.Hold, 401)} {
		t.Run(o.Reason, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fixture) {
				want := numbered(0, 200)
				b.push(0, want...)
				up := atomic.Bool{}
				s := scripted(func(ctx context.Context, batch sinks.Batch) []sinks.Outcome {
					if up.Load() {
						return acceptAll(ctx, batch)
					}
					return sinks.Same(len(batch.Records), o)
				})
				b.run(s, Options{BatchRecords: 10})
				advance(8 * time.Hour)
				tries := len(s.calls())
				if tries < 8*60 || tries > 8*60*60 {
					t.Errorf("%d attempts in 8 hours", tries)
				}
				if n := len(b.letters()); n != 0 {
					t.Errorf("%d dead letters", n)
				}
				up.Store(true)
				advance(90 * time.Second)
				s.wantOnce(t, want)
				b.close()
			})
		})
	}
}

// An endpoint fault holds the shard: it reports Held, retries slowly and dead-letters nothing.
func TestEndpointFaultHoldsTheShard(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		want := numbered(0, 100)
		b.push(0, want...)
		up := atomic.Bool{}
		s := scripted(func(ctx context.Context, batch sinks.Batch) []sinks.Outcome {
			if up.Load() {
				return acceptAll(ctx, batch)
			}
			return sinks.Same(len(batch.Records), fails(sinks.Hold, 403))
		})
		b.run(s, Options{BatchRecords: 10, HoldInterval: 20 * time.Second})
		advance(2 * time.Second)
		first := len(s.calls())
		advance(20 * time.Minute)
		if n := len(s.calls()) - first; n < 100 || n > 140 { // one retry and one probe per interval
			t.Errorf("%d attempts in 20 minutes, want about 120", n)
		}
		st := b.shard(0)
		if st.State != Held || st.DeadLettered != 0 || !strings.Contains(st.LastError, "403") ||
			st.NextAttempt.IsZero() {
			t.Errorf("held: %+v", st)
		}
		up.Store(true)
		advance(time.Minute)
		s.wantOnce(t, want)
		b.close()
	})
}

// Retry-After applies to all batches of the shard and is capped at RetryAfterMax.
func TestRetryAfterIsHonoured(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		b.push(0, numbered(0, 20)...)
		first := true
		var mu sync.Mutex
		s := scripted(func(ctx context.Context, batch sinks.Batch) []sinks.Outcome {
			mu.Lock()
			defer mu.Unlock()
			if first {
				first = false
				o := fails(sinks.Retry, 429)
				o.RetryAfter = 1000 * time.Hour
				return sinks.Same(len(batch.Records), o)
			}
			return acceptAll(ctx, batch)
		})
		b.run(s, Options{BatchRecords: 10, MaxInFlight: 1, RetryAfterMax: 7 * time.Minute})
		advance(time.Hour)
		calls := s.calls()
		if len(calls) != 3 {
			t.Fatalf("%d attempts, want 3", len(calls))
		}
		if wait := calls[1].at.Sub(calls[0].at); wait != 7*time.Minute {
			t.Errorf("the wait was %v, want 7 min", wait)
		}
		if calls[1].batch.Attempt != 2 || calls[1].batch.Key != calls[0].batch.Key {
			t.Errorf("the second attempt: %d, key %v, want 2, %v", calls[1].batch.Attempt, calls[1].batch.Key,
				calls[0].batch.Key)
		}
		b.close()
	})
}

// When one batch succeeds, the shard's other batches skip the rest of their backoff.
func TestOtherBatchesFollowTheFirstSuccess(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		want := numbered(0, 40)
		b.push(0, want...)
		up := atomic.Bool{}
		s := scripted(func(ctx context.Context, batch sinks.Batch) []sinks.Outcome {
			if up.Load() {
				return acceptAll(ctx, batch)
			}
			return sinks.Same(len(batch.Records), fails(sinks.Retry, 0))
		})
		random := rand.New(rand.NewPCG(1, 1))
		var mu sync.Mutex
		b.run(s, Options{BatchRecords: 10, BackoffMax: time.Hour, Jitter: func() float64 {
			mu.Lock()
			defer mu.Unlock()
			return random.Float64()
		}})
		advance(100 * time.Hour)
		up.Store(true)
		for b.shard(0).Delivered == 0 {
			advance(time.Second)
		}
		advance(5 * time.Second)
		s.wantOnce(t, want)
		b.close()
	})
}

// A recovering endpoint gets gradually increasing load, not the whole backlog.
func TestDeliveryRampsUpAfterAnOutage(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		const latency = 100 * time.Millisecond
		down := atomic.Bool{}
		s := scripted(func(ctx context.Context, batch sinks.Batch) []sinks.Outcome {
			<-time.After(latency)
			if down.Load() {
				return sinks.Same(len(batch.Records), fails(sinks.Retry, 0))
			}
			return acceptAll(ctx, batch)
		})
		b.push(0, numbered(0, 2000)...)
		b.run(s, Options{BatchRecords: 1})
		advance(10 * latency)
		down.Store(true)
		advance(10 * time.Minute)
		down.Store(false)
		for before := b.shard(0).Delivered; b.shard(0).Delivered == before; {
			advance(latency / 10)
		}
		var counts []uint64
		for range 10 {
			before := b.shard(0).Delivered
			advance(latency)
			counts = append(counts, b.shard(0).Delivered-before)
		}
		if counts[0] > 4 || counts[1] > 8 || counts[9] != wab.MaxMarks {
			t.Errorf("batches in each round trip: %v; want them to double from 4 to 64", counts)
		}
		b.close()
	})
}

// A panic in the sink is reported and counts as a failed attempt.
func TestSinkPanicIsAFailedAttempt(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		b.push(0, "a", "b")
		calls := atomic.Int32{}
		s := scripted(func(ctx context.Context, batch sinks.Batch) []sinks.Outcome {
			if calls.Add(1) < 4 {
				panic("oh no")
			}
			return acceptAll(ctx, batch)
		})
		reported := atomic.Int32{}
		b.run(s, Options{Observer: Observer{Panicked: func(shard int, inSink bool, value any, stack []byte) {
			if shard == 0 && inSink && value == "oh no" && bytes.Contains(stack, []byte("TestSinkPanic")) {
				reported.Add(1)
			}
		}}})
		advance(time.Minute)
		if st := b.shard(0); st.SinkPanics != 3 || st.LoopPanics != 0 || st.Delivered != 2 ||
			!strings.Contains(st.LastError, "oh no") || reported.Load() != 3 {
			t.Errorf("reported %d times, %+v", reported.Load(), st)
		}
		s.wantOnce(t, []string{"a", "b"})
		b.close()
	})
}

// panicFS panics on the first read after it is armed.
type panicFS struct {
	vfs.FS
	armed *atomic.Bool
}

func (f panicFS) OpenRead(name string) (vfs.File, error) {
	file, err := f.FS.OpenRead(name)
	return panicFile{file, f.armed}, err
}

type panicFile struct {
	vfs.File
	armed *atomic.Bool
}

func (f panicFile) ReadAt(b []byte, off int64) (int, error) {
	if f.armed.Swap(false) {
		panic("in the reader")
	}
	return f.File.ReadAt(b, off)
}

// A panic in the loop is reported, and the loop restarts from the cursor.
func TestWorkerRestartsAfterAPanic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		armed := new(atomic.Bool)
		fsys := panicFS{vfstest.NewDisk(), armed}
		b := openFixture(t, fsys, vfstest.NewDisk(), 1)
		want := numbered(0, 100)
		b.push(0, want...)
		_ = b.log.Close()
		b = openFixture(t, fsys, vfstest.NewDisk(), 1) // reopen to drop the in-memory cache
		armed.Store(true)
		s := scripted(acceptAll)
		var mu sync.Mutex
		var states []string
		b.run(s, Options{
			RestartInterval: 3 * time.Second,
			Observer: Observer{Changed: func(shard int, to State, why string) {
				mu.Lock()
				defer mu.Unlock()
				if shard == 0 {
					states = append(states, fmt.Sprint(to, " ", why))
				}
			}},
		})
		advance(time.Second)
		if st := b.shard(0); st.State != Failed || st.LoopPanics != 1 ||
			!strings.Contains(st.LastError, "in the reader") {
			t.Errorf("after the panic: %+v", st)
		}
		advance(5 * time.Second)
		s.wantOnce(t, want)
		mu.Lock()
		if len(states) < 2 || !strings.HasPrefix(states[0], "failed") ||
			!strings.Contains(states[0], "in the reader") || states[len(states)-1] != "idle " {
			t.Errorf("states: %q", states)
		}
		mu.Unlock()
		b.close()
	})
}

// A lone record arrives within linger of its ack.
func TestLoneRecordArrivesWithinLinger(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		s := scripted(acceptAll)
		b.run(s, Options{})
		for i := range 5 {
			advance(10 * time.Minute)
			b.push(0, fmt.Sprint(i))
			acked := time.Now()
			advance(200 * time.Millisecond)
			calls := s.calls()
			if len(calls) != i+1 {
				t.Fatalf("%d batches 200 ms after record %d", len(calls), i)
			}
			if took := calls[i].at.Sub(acked); took > 200*time.Millisecond {
				t.Errorf("record %d was sent after %v", i, took)
			}
		}
		if st := b.shard(0); st.Delivered != 5 || st.Latency.Buckets[6].Count != 5 { // up to 250 ms
			t.Errorf("stats: %+v", st)
		}
		b.close()
	})
}

// Records that are already older than Linger when read are sent immediately.
func TestOldRecordsDoNotLinger(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		b.push(0, "a", "b")
		advance(time.Second)
		s := scripted(acceptAll)
		b.run(s, Options{Linger: time.Second})
		synctest.Wait()
		if n := len(s.calls()); n != 1 {
			t.Errorf("%d batches sent immediately, want 1", n)
		}
		b.close()
	})
}

// A trickle of records does not postpone a batch, because Linger counts from its first record.
func TestTrickleDoesNotDelayABatch(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		s := scripted(acceptAll)
		b.run(s, Options{Linger: 300 * time.Millisecond})
		pushed := map[string]time.Time{}
		for i := range 100 {
			p := fmt.Sprint(i)
			pushed[p] = time.Now()
			b.push(0, p)
			advance(50 * time.Millisecond)
		}
		advance(time.Second)
		for _, a := range s.calls() {
			for _, r := range a.batch.Records {
				if took := a.at.Sub(pushed[string(r.Payload)]); took > 300*time.Millisecond {
					t.Errorf("record %s was sent after %v", r.Payload, took)
				}
			}
		}
		if n := len(s.calls()); n < 15 || n > 20 { // 5 s / 300 ms
			t.Errorf("%d batches, want about 17", n)
		}
		b.close()
	})
}

// Producers get acks while the sink is blocked.
func TestAcksDoNotWaitForDelivery(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		free := make(chan struct{})
		s := scripted(func(ctx context.Context, batch sinks.Batch) []sinks.Outcome {
			<-free
			return acceptAll(ctx, batch)
		})
		b.run(s, Options{BatchRecords: 1})
		want := numbered(0, 500)
		began := time.Now()
		for _, p := range want {
			b.push(0, p)
		}
		if took := time.Since(began); took != 0 {
			t.Errorf("the pushes waited for %v", took)
		}
		close(free)
		advance(time.Minute)
		s.wantOnce(t, want)
		b.close()
	})
}

// A failing batch or a hung call in one shard does not block the other shards.
func TestShardsDoNotStopEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := openFixture(t, vfstest.NewDisk(), vfstest.NewDisk(), 3)
		free := make(chan struct{})
		s := scripted(func(ctx context.Context, batch sinks.Batch) []sinks.Outcome {
			switch batch.Shard {
			case 0:
				return sinks.Same(len(batch.Records), fails(sinks.Retry, 503))
			case 1:
				<-free
			}
			return acceptAll(ctx, batch)
		})
		b.run(s, Options{})
		advance(time.Hour)
		var want []string
		for i := range 10 {
			p := numbered(i*100, 100)
			b.push(0, "sick")
			b.push(1, "slow")
			b.push(2, p...)
			want = append(want, p...)
			advance(250 * time.Millisecond)
		}
		if got := b.shard(2).Delivered; got != 1000 {
			t.Errorf("%d records of the healthy shard were delivered, want 1000", got)
		}
		if b.shard(0).State != Retrying || b.shard(1).State != Delivering || b.shard(2).State != Idle {
			t.Errorf("states: %v, %v, %v", b.shard(0).State, b.shard(1).State, b.shard(2).State)
		}
		s.mu.Lock()
		for _, p := range want {
			if s.delivered[p] != 1 {
				t.Errorf("%q was delivered %d times", p, s.delivered[p])
			}
		}
		s.mu.Unlock()
		close(free)
		advance(time.Second)
		b.close()
	})
}

// A full dead-letter store blocks the shard, which reports it. No letters are evicted, and delivery
// resumes when there is space.
func TestFullDeadLetterStoreHolds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t)
		_ = b.dead.Close()
		dead, err := deadletter.Open(vfstest.NewDisk(), deadletter.Options{MaxBytes: 3 << 10})
		if err != nil {
			t.Fatal(err)
		}
		b.dead = dead
		ids := b.push(0, numbered(0, 10)...)
		b.push(0, "good")
		s := scripted(poison(fails(sinks.Reject, 400), numbered(0, 10)...))
		b.run(s, Options{})
		advance(time.Hour)
		if st := b.shard(0); st.State != DeadLetterFull || !strings.Contains(st.LastError, "full") {
			t.Errorf("full: %+v", st)
		}
		if n := len(b.letters()); n != 3 {
			t.Errorf("%d letters, want 3", n)
		}
		// Which three are stored depends on the jitter. The cursor may pass no other.
		for _, id := range ids[:min(11-b.log.Shards()[0].Stats().BacklogRecords, 10)] {
			if !slices.ContainsFunc(b.letters(), func(l deadletter.Letter) bool { return l.ID == id }) {
				t.Errorf("%v is confirmed, and is no dead letter", id)
			}
		}
		for range 3 {
			var drop [][32]byte
			for _, l := range b.letters() {
				drop = append(drop, l.ID)
			}
			for _, id := range drop {
				if _, err := b.dead.Drop(t.Context(), id); err != nil {
					t.Fatal(err)
				}
			}
			advance(5 * time.Second)
		}
		st := b.shard(0)
		if n := b.log.Shards()[0].Stats().BacklogRecords; n != 0 || st.DeadLettered != uint64(len(ids)) ||
			st.Delivered != 1 || st.State != Idle {
			t.Errorf("%d records are unconfirmed, %+v", n, st)
		}
		b.close()
	})
}

// Run returns an error if the log is closed while it is running.
func TestLogClosedUnderTheDrain(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		b.run(scripted(acceptAll), Options{})
		advance(time.Second)
		_ = b.log.Close()
		advance(time.Second)
		if st := b.shard(0); st.State != Failed {
			t.Errorf("state %v, want failed", st.State)
		}
		b.stop()
		if err := <-b.ended; !errors.Is(err, wab.ErrClosed) {
			t.Errorf("Run: %v, want ErrClosed", err)
		}
		_ = b.dead.Close()
	})
}
