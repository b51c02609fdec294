package spool_test

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/spool"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// plainSink is a sink of the program's own, without abilities.
type plainSink struct{ sinks.Sink }

func bothKinds(f sinks.Func) []sinks.Sink { return []sinks.Sink{f, plainSink{f}} }

func TestShutdownWaitsForAsLongAsItsContext(t *testing.T) {
	slow := func(context.Context, record.Record) error {
		time.Sleep(31 * time.Second)
		return nil
	}
	for _, sink := range bothKinds(slow) {
		for _, limit := range []time.Duration{0, time.Second, time.Minute} {
			inBubble(t, func(t *testing.T, dir string) {
				q, err := spool.Open(dir, sink, spool.Options{})
				must(t, err)
				push(t, q, "a")
				time.Sleep(time.Second)
				ctx, cancel := context.WithTimeout(t.Context(), limit)
				defer cancel()
				began := time.Now()
				err = q.Shutdown(ctx)
				if took := time.Since(began); took > min(limit, 30*time.Second)+500*time.Millisecond {
					t.Errorf("%T: Shutdown took %v of %v", sink, took, limit)
				}
				wasCut := limit < time.Minute
				if errors.Is(err, context.DeadlineExceeded) != wasCut || (q.Stats().Waiting == 1) != wasCut {
					t.Errorf("%T with %v: got %v and %+v", sink, limit, err, q.Stats())
				}
				must(t, q.Close())
				open(t, dir, new(receiver), spool.Options{})
				time.Sleep(time.Minute)
			})
		}
	}
}

func TestShutdownCutsARunningCloseShort(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		q, _ := open(t, dir, &receiver{answer: func(context.Context, string) error { return hang(t) }}, spool.Options{})
		push(t, q, "a")
		time.Sleep(time.Second)
		go q.Close()
		synctest.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		began := time.Now()
		if err := q.Shutdown(ctx); !errors.Is(err, context.Canceled) || time.Since(began) > time.Second {
			t.Errorf("got %v after %v", err, time.Since(began))
		}
	})
}

func TestACallThatOutlastsCloseRepeatsNoOther(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		hangs := make(chan struct{})
		to := scripted(func(_ context.Context, n, call int) error {
			time.Sleep(time.Millisecond)
			if n == 300 && call == 1 {
				close(hangs)
				return hang(t)
			}
			return nil
		})
		q, _ := open(t, dir, &to.receiver, spool.Options{})
		push(t, q, numbered(1000)...)
		<-hangs
		must(t, q.Close())
		q, _ = open(t, dir, &to.receiver, spool.Options{})
		wait(t, q)
		to.wantOnce(t, numbered(1000))
	})
}

func TestAParkedCallThatSucceedsDuringCloseIsNotRepeated(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		to := &receiver{answer: taking(5 * time.Minute)}
		q, _ := open(t, dir, to, spool.Options{})
		push(t, q, "a")
		time.Sleep(5*time.Minute - time.Second)
		must(t, q.Close())
		q, _ = open(t, dir, to, spool.Options{})
		wait(t, q)
		to.wantOnce(t, []string{"a"})
	})
}

func TestTimeoutIsTheDeadlineOfACall(t *testing.T) {
	for _, timeout := range []time.Duration{time.Minute, time.Hour} {
		useAll := func(ctx context.Context, _ record.Record) error {
			if deadline, _ := ctx.Deadline(); time.Until(deadline) != timeout {
				t.Errorf("the deadline is in %v, want %v", time.Until(deadline), timeout)
			}
			time.Sleep(timeout - time.Second)
			return ctx.Err()
		}
		for _, sink := range bothKinds(useAll) {
			inBubble(t, func(t *testing.T, dir string) {
				q, err := spool.Open(dir, sink, spool.Options{Timeout: timeout})
				must(t, err)
				defer q.Close()
				push(t, q, "a")
				time.Sleep(timeout)
				wantStats(t, q, spool.Stats{Delivered: 1})
			})
		}
	}
}

// As in 1.6.0: a function may retry only after Canceled, or set its own deadline only if there is none.
func TestWithoutATimeoutACallIsCanceledAfterAMinute(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		calls := make(chan context.Context, 1)
		to := scripted(func(ctx context.Context, _, _ int) error {
			<-ctx.Done()
			calls <- ctx
			return nil
		})
		q, _ := open(t, dir, &to.receiver, spool.Options{})
		began := time.Now()
		push(t, q, numbered(1)...)
		ctx := <-calls
		if took := time.Since(began); took.Round(time.Second) != time.Minute {
			t.Errorf("the context has ended after %v", took)
		}
		if deadline, ok := ctx.Deadline(); ok {
			t.Errorf("the context has the deadline %v", deadline)
		}
		if ctx.Err() != context.Canceled || !errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
			t.Errorf("the error is %v, and its cause %v", ctx.Err(), context.Cause(ctx))
		}
	})
}

func TestASecondOpenGetsErrLocked(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		open(t, dir, new(receiver), spool.Options{})
		_, err := spool.Open(dir, sinks.Discard{}, spool.Options{})
		if !errors.Is(err, spool.ErrLocked) || !errors.Is(err, vfs.ErrLocked) {
			t.Errorf("got %v", err)
		}
	})
}

func TestAnIdleQueueIsSmall(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		q, _ := open(t, dir, new(receiver), spool.Options{MaxBytes: 10 << 30})
		push(t, q, "a")
		time.Sleep(time.Minute)
		var size int64
		must(t, filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
			if err == nil {
				size += info.Size()
			}
			return err
		}))
		if size > 1<<20 {
			t.Errorf("it takes %d bytes", size)
		}
	})
}
