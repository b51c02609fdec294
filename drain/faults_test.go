package drain

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks"
)

// bubble runs f in simulated time with a new fixture, which f must close.
func bubble(t *testing.T, f func(t *testing.T, b *fixture)) {
	synctest.Test(t, func(t *testing.T) { f(t, newFixture(t)) })
}

var errInjected = errors.New("injected")

func fails(v sinks.Verdict, status int) sinks.Outcome {
	return sinks.Outcome{Verdict: v, Status: status, Reason: fmt.Sprint(v, " ", status)}
}

// poison fails every batch that contains a bad record, like an endpoint that returns one status for
// the whole request.
func poison(o sinks.Outcome, bad ...string) func(context.Context, sinks.Batch) []sinks.Outcome {
	return func(ctx context.Context, b sinks.Batch) []sinks.Outcome {
		for _, r := range b.Records {
			if slices.Contains(bad, string(r.Payload)) {
				return sinks.Same(len(b.Records), o)
			}
		}
		return acceptAll(ctx, b)
	}
}

// After a partial delivery, only the undelivered records are resent, and they are kept until then.
func TestPartialDeliveryRetriesOnlyTheRest(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		b.push(0, "a", "b", "c", "d")
		release := atomic.Bool{}
		s := scripted(func(_ context.Context, batch sinks.Batch) []sinks.Outcome {
			out := sinks.Same(len(batch.Records), delivered)
			for i, r := range batch.Records {
				if p := string(r.Payload); !release.Load() && (p == "a" || p == "c") {
					out[i] = fails(sinks.Retry, 500)
				}
			}
			return out
		})
		b.run(s, Options{})
		advance(30 * time.Second)
		if st := b.dead.Stats(); st.Letters != 2 || st.Parked != 2 {
			t.Errorf("%+v while two records are not delivered, want them parked", st)
		}
		release.Store(true)
		advance(2 * time.Minute)
		s.wantOnce(t, []string{"a", "b", "c", "d"})
		for i, a := range s.calls() {
			got := a.payloads()
			if i == 0 && got != "[a b c d]" || i > 0 && got != "[a c]" && got != "[a]" && got != "[c]" {
				t.Errorf("attempt %d sent %s, want [a b c d] first, then a and c", i, got)
			}
		}
		if st := b.shard(0); st.Delivered+b.drain.Stats().Requeued.Delivered != 4 || len(b.letters()) != 0 ||
			b.log.Shards()[0].Stats().BacklogRecords != 0 {
			t.Errorf("in the end: %+v", st)
		}
		b.close()
	})
}

// A record is confirmed only after its dead letter is durable.
func TestConfirmedAfterTheDeadLetter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := vfstest.NewInjector(vfstest.NewDisk())
		b := openFixture(t, vfstest.NewDisk(), in, 1)
		in.Add(vfstest.Fault{Kinds: vfstest.SyncData, Err: errInjected, Sticky: true})
		b.push(0, "bad", "good")
		b.run(scripted(poison(fails(sinks.Reject, 400), "bad")), Options{})
		advance(10 * time.Minute)
		st := b.shard(0)
		if st.DeadLettered != 0 || st.State != Retrying || !strings.Contains(st.LastError, "injected") {
			t.Errorf("stats while the store fails: %+v", st)
		}
		if n := b.log.Shards()[0].Stats().BacklogRecords; n != 2 {
			t.Errorf("%d records are unconfirmed, want 2", n)
		}
		in.Clear()
		advance(2 * time.Minute)
		if n := b.log.Shards()[0].Stats().BacklogRecords; n != 0 || len(b.letters()) != 1 ||
			b.shard(0).DeadLettered != 1 {
			t.Errorf("the store works again: %d unconfirmed, %d letters", n, len(b.letters()))
		}
		b.close()
	})
}

// A requeued letter stays in the store until it is delivered, across failures and restarts.
func TestRequeuedLettersStayUntilDelivered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		logDisk, deadDisk := vfstest.NewDisk(), vfstest.NewDisk()
		b := openFixture(t, logDisk, deadDisk, 1)
		ids := b.push(0, "x", "y", "z", "good")
		b.run(scripted(poison(fails(sinks.Reject, 422), "x", "y", "z")), Options{})
		advance(time.Second)
		if n, err := b.dead.Requeue(t.Context(), ids[:3]...); n != 3 || err != nil {
			t.Fatalf("Requeue: %d, %v", n, err)
		}
		advance(time.Second)
		b.push(0, "shows that the endpoint works")
		advance(time.Second)
		for _, l := range b.letters() {
			if l.State() != "final" {
				t.Errorf("%q was rejected again but is still %s", l.Payload, l.State())
			}
		}
		b.halt()
		if _, err := b.dead.Requeue(t.Context(), ids[0], ids[2]); err != nil {
			t.Fatal(err)
		}
		down := scripted(func(_ context.Context, batch sinks.Batch) []sinks.Outcome {
			return sinks.Same(len(batch.Records), fails(sinks.Retry, 500))
		})
		b.run(down, Options{})
		advance(time.Hour)
		if n := len(b.letters()); n != 3 {
			t.Errorf("%d letters while their redelivery fails, want 3", n)
		}
		b.halt()
		b2 := openFixture(t, logDisk.Kill(), deadDisk.Kill(), 1)
		_, _ = b.log.Close(), b.dead.Close() // their disk is gone
		s := scripted(acceptAll)
		b2.run(s, Options{})
		advance(time.Second)
		s.wantOnce(t, []string{"x", "z"})
		for _, a := range s.calls() {
			for _, r := range a.batch.Records {
				if !slices.Contains(ids, r.ID) {
					t.Errorf("%q has a different id after the requeue", r.Payload)
				}
			}
		}
		left := b2.letters()
		if len(left) != 1 || string(left[0].Payload) != "y" {
			t.Errorf("letters left: %v", left)
		}
		if st := b2.drain.Stats(); st.Requeued.Delivered != 2 || st.Shards[0].Delivered != 0 {
			t.Errorf("stats: %+v", st)
		}
		b2.close()
	})
}

// Damage is skipped and counted once. The surrounding records are delivered, and the drain can
// still be stopped.
func TestDamageIsSkippedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfstest.NewDisk()
		b := openFixture(t, disk, vfstest.NewDisk(), 1)
		want := numbered(0, 50)
		b.push(0, want...)
		_ = b.log.Close()
		for _, name := range disk.Names() {
			data, err := disk.Bytes(name)
			if at := bytes.Index(data, []byte("r00020")); err == nil && at > 0 {
				if err := disk.FlipBit(name, int64(at), 1); err != nil {
					t.Fatal(err)
				}
			}
		}
		b = openFixture(t, disk, vfstest.NewDisk(), 1)
		s := scripted(acceptAll)
		b.run(s, Options{BatchRecords: 7})
		advance(time.Minute)
		s.wantOnce(t, slices.Delete(slices.Clone(want), 20, 21))
		st := b.log.Shards()[0].Stats()
		if st.Damaged != 1 || st.Lost != 1 || st.BacklogRecords != 0 {
			t.Errorf("damaged %d, lost %d, backlog %d; want 1, 1, 0", st.Damaged, st.Lost, st.BacklogRecords)
		}
		b.close()
	})
}

// A failed read is retried and skips no records.
func TestReadErrorsAreRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := vfstest.NewInjector(vfstest.NewDisk())
		b := openFixture(t, in, vfstest.NewDisk(), 1)
		want := numbered(0, 100)
		b.push(0, want...)
		_ = b.log.Close()
		b = openFixture(t, in, vfstest.NewDisk(), 1) // reopen to drop the in-memory cache
		in.Add(vfstest.Fault{Kinds: vfstest.ReadAt, At: 0, Err: errInjected},
			vfstest.Fault{Kinds: vfstest.ReadAt, At: 1, Err: errInjected})
		s := scripted(acceptAll)
		b.run(s, Options{})
		advance(500 * time.Millisecond)
		if st := b.shard(0); !strings.Contains(st.LastError, "injected") || st.Delivered != 0 {
			t.Errorf("while cannot read the header: %+v", st)
		}
		advance(10 * time.Second)
		s.wantOnce(t, want)
		if st := b.log.Shards()[0].Stats(); st.Damaged != 0 || st.BacklogRecords != 0 {
			t.Errorf("damaged %d, backlog %d", st.Damaged, st.BacklogRecords)
		}
		b.close()
	})
}

// The cursor moves past damage even if no records follow it.
func TestCursorSkipsTrailingDamage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfstest.NewDisk()
		b := openFixture(t, disk, vfstest.NewDisk(), 1)
		b.push(0, "the only one")
		_ = b.log.Close()
		for _, name := range disk.Names() {
			data, err := disk.Bytes(name)
			if at := bytes.Index(data, []byte("the only one")); err == nil && at > 0 {
				if err := disk.FlipBit(name, int64(at), 1); err != nil {
					t.Fatal(err)
				}
			}
		}
		b = openFixture(t, disk, vfstest.NewDisk(), 1)
		s := scripted(acceptAll)
		b.run(s, Options{})
		advance(time.Minute)
		if st := b.log.Shards()[0].Stats(); st.BacklogRecords != 0 || st.Lost != 1 || len(s.calls()) != 0 {
			t.Errorf("backlog %d, lost %d, %d calls; want 0, 1, 0", st.BacklogRecords, st.Lost, len(s.calls()))
		}
		b.close()
	})
}

// A rejected or oversized record at any position is found in about 2·log2(n) requests and is tried
// at least twice. All other records, including later ones, are delivered once.
func TestOneBadRecordIsIsolated(t *testing.T) {
	for _, o := range []sinks.Outcome{fails(sinks.Reject, 400), fails(sinks.Split, 413)} {
		for _, at := range []int{0, 1, 499, 500, 998, 999} {
			t.Run(fmt.Sprint(o.Reason, "/", at), func(t *testing.T) {
				bubble(t, func(t *testing.T, b *fixture) {
					all := numbered(0, 1000)
					b.push(0, all...)
					s := scripted(poison(o, all[at]))
					b.run(s, Options{MaxInFlight: 1})
					advance(time.Second)
					if n := len(s.calls()); n > 24 {
						t.Errorf("%d requests, want 24 at most", n)
					}
					b.push(0, "behind")
					advance(time.Second)
					s.wantOnce(t, append(slices.Delete(slices.Clone(all), at, at+1), "behind"))
					letters := b.letters()
					if len(letters) != 1 || string(letters[0].Payload) != all[at] || letters[0].Status != o.Status ||
						letters[0].Reason != o.Reason || letters[0].Attempts < 9 {
						t.Errorf("letters: %.300v", letters)
					}
					if st := b.shard(0); st.Delivered != 1000 || st.DeadLettered != 1 || st.State != Idle {
						t.Errorf("stats: %+v", st)
					}
					b.close()
				})
			})
		}
	}
}

// A record that the sink marks Isolated is dead-lettered without further requests.
func TestIsolatedRecordNeedsNoBisection(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		b.push(0, numbered(0, 100)...)
		s := scripted(func(_ context.Context, batch sinks.Batch) []sinks.Outcome {
			out := sinks.Same(len(batch.Records), delivered)
			for i := range out {
				if i%10 == 3 {
					out[i] = sinks.Outcome{Verdict: sinks.Reject, Isolated: true, Status: 400, Reason: "named"}
				}
			}
			return out
		})
		b.run(s, Options{})
		advance(time.Second)
		if st := b.shard(0); len(s.calls()) != 1 || st.DeadLettered != 10 || st.Delivered != 90 || st.Retried != 0 {
			t.Errorf("%d requests, %+v", len(s.calls()), st)
		}
		b.close()
	})
}

// With a backlog of many segments, the window still bounds the records in memory, and they arrive
// in order.
func TestManySegmentsUseBoundedMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfstest.NewDisk()
		b := openFixture(t, disk, vfstest.NewDisk(), 1)
		filler := strings.Repeat("f", 6000)
		var want []string
		for i := range 300 {
			p := make([]string, 10)
			for j := range p {
				p[j] = fmt.Sprintf("%04d-%s", i*10+j, filler)
			}
			b.push(0, p...)
			want = append(want, p...)
		}
		_ = b.log.Close()
		b = openFixture(t, disk, vfstest.NewDisk(), 1)
		if n := b.log.Shards()[0].Stats().Segments; n < 250 {
			t.Fatalf("only %d segments", n)
		}
		s := scripted(acceptAll)
		most := 0
		s.respond = func(ctx context.Context, batch sinks.Batch) []sinks.Outcome {
			if len(batch.Records) > 20 {
				t.Errorf("a batch of %d records", len(batch.Records))
			}
			<-time.After(time.Millisecond)
			return acceptAll(ctx, batch)
		}
		b.run(s, Options{BatchRecords: 20, MaxInFlight: 1})
		for range 200 {
			advance(time.Millisecond)
			most = max(most, b.shard(0).InFlightRecords)
		}
		if most > 20 {
			t.Errorf("%d records in flight, want 20 at most", most)
		}
		advance(time.Minute)
		if !slices.Equal(s.order, want) {
			t.Errorf("records are missing or out of order: got %d, want %d", len(s.order), len(want))
		}
		b.close()
	})
}

// A call that never returns is abandoned and its batch is retried. Shutdown waits for it no longer
// than StopTimeout.
func TestHungCallIsAbandoned(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		b.push(0, "a")
		free := make(chan struct{})
		calls := atomic.Int32{}
		s := scripted(func(ctx context.Context, batch sinks.Batch) []sinks.Outcome {
			if calls.Add(1) <= 2 {
				<-free // ignores ctx
			}
			return acceptAll(ctx, batch)
		})
		b.run(s, Options{SinkTimeout: 10 * time.Second, HangGrace: 5 * time.Second})
		advance(16 * time.Second)
		if st := b.shard(0); st.Timeouts != 1 || st.Hung != 1 || st.State != Retrying ||
			!strings.Contains(st.LastError, "did not return") {
			t.Errorf("after one abandoned call: %+v", st)
		}
		advance(time.Minute)
		s.mu.Lock()
		n := s.delivered["a"]
		s.mu.Unlock()
		if st := b.shard(0); n != 1 || st.Delivered != 1 || st.Hung != 2 || st.State != Idle {
			t.Errorf("after two abandoned calls and one that returned: %d times, %+v", n, st)
		}
		began := time.Now()
		b.stop()
		<-b.ended
		if took := time.Since(began); took > 5*time.Second {
			t.Errorf("the stop took %v, want 5 s at most", took)
		}
		close(free)
		synctest.Wait()
		_, _ = b.log.Close(), b.dead.Close()
	})
}

// If every call hangs, the drain stops at MaxInFlight calls and reports Failed. Delivery resumes
// when they return.
func TestAbandonedCallsAreBounded(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		want := numbered(0, 10)
		b.push(0, want...)
		free := make(chan struct{})
		s := scripted(func(ctx context.Context, batch sinks.Batch) []sinks.Outcome {
			<-free
			return acceptAll(ctx, batch)
		})
		b.run(s, Options{BatchRecords: 1, MaxInFlight: 3})
		advance(24 * time.Hour)
		if st := b.shard(0); len(s.calls()) != 3 || st.Hung != 3 || st.State != Failed {
			t.Errorf("%d calls, %+v", len(s.calls()), st)
		}
		close(free)
		advance(time.Minute)
		if st := b.shard(0); st.Delivered != 10 || st.Hung != 0 || st.State != Idle {
			t.Errorf("afterwards: %+v", st)
		}
		b.close()
	})
}

// If a call honors cancellation, the drain stops before StopTimeout.
func TestStopCancelsCalls(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		b.push(0, "a")
		s := scripted(func(ctx context.Context, batch sinks.Batch) []sinks.Outcome {
			<-ctx.Done()
			return sinks.Same(len(batch.Records), fails(sinks.Retry, 0))
		})
		b.run(s, Options{})
		advance(time.Second)
		began := time.Now()
		b.halt()
		if took := time.Since(began); took != 4500*time.Millisecond {
			t.Errorf("the stop took %v, want nine tenths of 5 s", took)
		}
		if n := b.log.Shards()[0].Stats().BacklogRecords; n != 1 {
			t.Errorf("%d records are unconfirmed, want 1", n)
		}
		_, _ = b.log.Close(), b.dead.Close()
	})
}

// Records delivered by a call that completes during shutdown are confirmed.
func TestStopConfirmsCompletedCalls(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		b.push(0, "a")
		s := scripted(func(ctx context.Context, batch sinks.Batch) []sinks.Outcome {
			<-time.After(3 * time.Second)
			return acceptAll(ctx, batch)
		})
		b.run(s, Options{})
		advance(time.Second)
		b.halt()
		if n := b.log.Shards()[0].Stats().BacklogRecords; n != 0 {
			t.Errorf("%d records are unconfirmed, want none", n)
		}
		_, _ = b.log.Close(), b.dead.Close()
	})
}
