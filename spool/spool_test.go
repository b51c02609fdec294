package spool_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/spool"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

func TestGracefulStopsRepeatNothing(t *testing.T) {
	for name, o := range map[string]spool.Options{
		"default": {}, "serial": {Concurrency: 1}, "wide": {Concurrency: 100}, "keyed": {OrderKey: "{.key}"},
	} {
		for _, each := range []time.Duration{100 * time.Millisecond, 4 * time.Second} {
			t.Run(fmt.Sprint(name, each), func(t *testing.T) {
				inBubble(t, func(t *testing.T, dir string) {
					to := &receiver{answer: taking(each)}
					all := numbered(max(testtier.Size(300, 1000), 12*o.Concurrency))
					q, _ := open(t, dir, to, o)
					push(t, q, all...)
					for range 3 {
						time.Sleep(each * 5 / 2)
						must(t, q.Close())
						q, _ = open(t, dir, to, o)
					}
					if q.Stats().Waiting == 0 {
						t.Fatal("the stops met no backlog")
					}
					wait(t, q)
					to.wantOnce(t, all)
					wantStats(t, q, spool.Stats{Delivered: int64(len(all))})
				})
			})
		}
	}
}

func TestConcurrencyIsReachedAndNotExceeded(t *testing.T) {
	for given, want := range map[int]int{0: 16, 1: 1, 3: 3, 64: 64} {
		inBubble(t, func(t *testing.T, dir string) {
			to := &receiver{answer: taking(100 * time.Millisecond)}
			q, _ := open(t, dir, to, spool.Options{Concurrency: given})
			all := numbered(50 * want)
			push(t, q, all...)
			wait(t, q)
			if to.peak != want {
				t.Errorf("Concurrency %d: %d calls at a time, want %d", given, to.peak, want)
			}
			if given == 1 && !slices.Equal(to.accepted, all) {
				t.Errorf("out of order: %q", to.accepted)
			}
		})
	}
}

func TestARecordDoesNotLinger(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		to := &receiver{}
		q, out := open(t, dir, to, spool.Options{})
		push(t, q, "a")
		time.Sleep(time.Millisecond)
		to.wantOnce(t, []string{"a"})
		must(t, q.Close())
		if strings.Contains(out.String(), "level=ERROR") || strings.Contains(out.String(), "deliver") {
			t.Errorf("a healthy queue logged %s", out)
		}
	})
}

func TestConcurrentPushesDoNotLingerAfterTheLast(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		to := &receiver{}
		q, _ := open(t, dir, to, spool.Options{})
		all := numbered(16)
		var pushes sync.WaitGroup
		for _, payload := range all {
			pushes.Go(func() {
				if err := q.Push(t.Context(), []byte(payload)); err != nil {
					t.Error(err)
				}
			})
		}
		pushes.Wait()
		time.Sleep(time.Millisecond)
		to.wantOnce(t, all)
		must(t, q.Close())
	})
}

// batchSizes is a sink that gains from large batches.
type batchSizes chan int

func (s batchSizes) Deliver(_ context.Context, b sinks.Batch) []sinks.Outcome {
	s <- len(b.Records)
	return sinks.Same(len(b.Records), sinks.Outcome{Verdict: sinks.Delivered})
}

func (batchSizes) Close() error { return nil }

func TestABatchFillsBetweenPushes(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		all := numbered(5)
		sizes := make(batchSizes, len(all))
		q, err := spool.Open(dir, sizes, spool.Options{})
		must(t, err)
		for _, payload := range all {
			push(t, q, payload)
			time.Sleep(10 * time.Millisecond)
		}
		if first := <-sizes; first != len(all) {
			t.Errorf("the first batch has %d records, want all %d", first, len(all))
		}
		must(t, q.Close())
	})
}

func TestAKeyKeepsItsOrderThroughFailuresAndRestarts(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		var calls atomic.Int64
		to := &receiver{answer: func(ctx context.Context, payload string) error {
			n := calls.Add(1)
			time.Sleep(time.Duration(n%5) * 10 * time.Millisecond)
			if n%11 == 0 {
				return down(ctx, payload)
			}
			return nil
		}}
		o := spool.Options{OrderKey: "{.key}"}
		q, _ := open(t, dir, to, o)
		all := numbered(200)
		for part := range slices.Chunk(all, 50) {
			push(t, q, part...)
			time.Sleep(100 * time.Millisecond)
			must(t, q.Close())
			q, _ = open(t, dir, to, o)
		}
		wait(t, q)
		byKey := func(a, b string) int { return strings.Compare(a[:len(`{"key":0`)], b[:len(`{"key":0`)]) }
		slices.SortStableFunc(all, byKey)
		slices.SortStableFunc(to.accepted, byKey)
		if !slices.Equal(to.accepted, all) {
			t.Errorf("by key, the records arrived as %q", to.accepted)
		}
		wantStats(t, q, spool.Stats{Delivered: 200})
	})
}

func TestAnOutageIsLoggedAndLosesNothing(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		back := time.Now().Add(30 * time.Minute)
		to := &receiver{answer: func(ctx context.Context, payload string) error {
			if time.Now().Before(back) {
				return down(ctx, payload)
			}
			return nil
		}}
		q, out := open(t, dir, to, spool.Options{})
		push(t, q, numbered(50)...)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err := q.Wait(ctx)
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "50 records") ||
			!strings.Contains(err.Error(), "connection refused") {
			t.Errorf("Wait: %v", err)
		}
		wait(t, q)
		time.Sleep(time.Minute)
		to.wantOnce(t, numbered(50))
		wantStats(t, q, spool.Stats{Delivered: 50})
		out.Want(t, "delivery is failing", "connection refused", "delivery recovered")
	})
}

func TestAShortRunLogsItsFailuresAtClose(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		q, out := open(t, dir, &receiver{answer: down}, spool.Options{})
		push(t, q, "a")
		time.Sleep(time.Second)
		must(t, q.Close())
		out.Want(t, "undelivered", "connection refused")
	})
}

func TestAFunctionCanAskForADelay(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		var calls []time.Time
		to := &receiver{answer: func(context.Context, string) error {
			calls = append(calls, time.Now())
			if len(calls) == 1 {
				return sinks.RetryAfter(errors.New("quota"), 3*time.Minute)
			}
			return nil
		}}
		q, _ := open(t, dir, to, spool.Options{})
		push(t, q, "a")
		wait(t, q)
		if pause := calls[1].Sub(calls[0]); pause < 3*time.Minute || pause > 4*time.Minute {
			t.Errorf("the retry came after %v", pause)
		}
	})
}

func TestAPanicIsLoggedAndRepeatsNoOtherRecord(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		all := numbered(2000)
		var panicked sync.Map
		to := &receiver{answer: func(_ context.Context, payload string) error {
			_, before := panicked.LoadOrStore(payload, true)
			if strings.HasSuffix(payload, "99}") && !before {
				panic("out of cheese")
			}
			return nil
		}}
		q, out := open(t, dir, to, spool.Options{})
		push(t, q, all...)
		wait(t, q)
		to.wantOnce(t, all)
		out.Want(t, "out of cheese", "spool_test.go")
	})
}

func TestAHangingCallIsCanceledAndRetried(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		var calls atomic.Int64
		to := &receiver{answer: func(ctx context.Context, _ string) error {
			if calls.Add(1) <= 2 {
				<-ctx.Done()
			}
			return ctx.Err()
		}}
		q, _ := open(t, dir, to, spool.Options{})
		push(t, q, "a")
		time.Sleep(90 * time.Second) // the second call hangs by now
		begun := time.Now()
		must(t, q.Close())
		if took := time.Since(begun); calls.Load() != 2 || took > 5*time.Second {
			t.Errorf("Close took %v after %d calls", took, calls.Load())
		}
		q, _ = open(t, dir, to, spool.Options{})
		wait(t, q)
		to.wantOnce(t, []string{"a"})
	})
}

func TestDeadLettersCanBeListedRequeuedAndDropped(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		to := &receiver{answer: func(_ context.Context, payload string) error {
			return sinks.Permanent(errors.New("not " + payload))
		}}
		q, out := open(t, dir, to, spool.Options{})
		push(t, q, "a", "b", "c")
		waitForFailure(t, q, "3 dead letters")
		out.Want(t, "dead-lettered", "not ***")
		must(t, q.Close())

		repaired := &receiver{}
		q, out = open(t, dir, repaired, spool.Options{})
		wantStats(t, q, spool.Stats{Dead: 3})
		if err := q.Drop(t.Context(), to.ids["c"], record.ID{1}); !errors.Is(err, deadletter.ErrNotFound) {
			t.Errorf("Drop of an unknown id: %v", err)
		}
		for letter, err := range q.DeadLetters() {
			must(t, err)
			payload := string(letter.Payload)
			if letter.Reason != "not "+payload || letter.ID != to.ids[payload] {
				t.Errorf("the letter is %+v", letter)
			}
			switch payload {
			case "a":
				must(t, q.Requeue(t.Context(), letter.ID))
			case "b":
				must(t, q.Drop(t.Context(), letter.ID, letter.ID))
			}
		}
		waitForFailure(t, q, "1 dead letter")
		repaired.wantOnce(t, []string{"a"})
		must(t, q.Close())
		q, _ = open(t, dir, repaired, spool.Options{})
		wantStats(t, q, spool.Stats{Delivered: 1, Dead: 1})
		if strings.Contains(out.String(), "lost") {
			t.Errorf("a drop was taken for a loss: %s", out)
		}
	})
}

func TestAFullQueueRefusesAndRecovers(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		var up atomic.Bool
		to := &receiver{answer: func(ctx context.Context, payload string) error {
			if up.Load() {
				return nil
			}
			return down(ctx, payload)
		}}
		q, _ := open(t, dir, to, spool.Options{MaxBytes: 1 << 20})
		var acked []string
		for {
			payload := fmt.Sprintf("%50000d", len(acked))
			err := q.Push(t.Context(), []byte(payload))
			if errors.Is(err, spool.ErrFull) {
				break
			}
			must(t, err)
			acked = append(acked, payload)
		}
		up.Store(true)
		wait(t, q)
		time.Sleep(time.Minute)
		push(t, q, fmt.Sprintf("%50000s", "after"))
		wait(t, q)
		to.wantOnce(t, append(acked, fmt.Sprintf("%50000s", "after")))
	})
}

func TestAnEmptyQueueIsNeverFull(t *testing.T) {
	const limit = 1 << 20
	for percent, fits := range map[int]bool{10: true, 25: true, 33: true, 34: false, 55: false, 200: false} {
		inBubble(t, func(t *testing.T, dir string) {
			q, _ := open(t, dir, &receiver{}, spool.Options{MaxBytes: limit})
			for range 4 {
				push(t, q, "small")
				err := q.Push(t.Context(), make([]byte, limit*percent/100))
				if errors.Is(err, spool.ErrFull) || (err == nil) != fits {
					t.Errorf("a push of %d%% of the limit: %v", percent, err)
				}
				time.Sleep(time.Minute)
			}
			must(t, q.Close())
		})
	}
}

func TestAMissingOrderKeyIsLoggedOnce(t *testing.T) {
	for key, want := range map[string]int{"{.key}": 0, "{.typo}": 1} {
		inBubble(t, func(t *testing.T, dir string) {
			q, out := open(t, dir, &receiver{}, spool.Options{OrderKey: key})
			for _, payload := range numbered(3) {
				push(t, q, payload)
				time.Sleep(time.Minute)
			}
			must(t, q.Close())
			if got := strings.Count(out.String(), "no readable order key"); got != want {
				t.Errorf("%s: %d warnings, want %d:\n%s", key, got, want, out)
			}
		})
	}
}

func TestPushKeepsNoMemoryOfTheCaller(t *testing.T) {
	to := &receiver{}
	q, _ := open(t, t.TempDir(), to, spool.Options{})
	var pushers sync.WaitGroup
	for range 8 {
		pushers.Go(func() {
			for range 20 {
				payload := []byte("intact")
				ctx, cancel := context.WithCancel(t.Context())
				go cancel()
				if err := q.Push(ctx, payload); err != nil && !errors.Is(err, context.Canceled) {
					t.Error(err)
				}
				copy(payload, "broken")
			}
		})
	}
	pushers.Wait()
	push(t, q, "intact")
	wait(t, q)
	must(t, q.Close())
	if slices.Contains(to.accepted, "broken") {
		t.Error("a record changed after Push had returned")
	}
}

func TestPushesThatShareASyncGetTheirOwnResults(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		to := &receiver{}
		q, _ := open(t, dir, to, spool.Options{})
		all := numbered(200)
		var pushers sync.WaitGroup
		for _, text := range all {
			pushers.Go(func() {
				if err := q.Push(t.Context(), []byte(text)); err != nil {
					t.Error(err)
				}
			})
			pushers.Go(func() {
				if err := q.Push(t.Context(), nil); !errors.Is(err, wab.ErrRecordSize) {
					t.Errorf("an empty record got %v", err)
				}
			})
		}
		pushers.Wait()
		wait(t, q)
		to.wantOnce(t, all)
	})
}

func TestAClosedQueueSaysSo(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		q, _ := open(t, dir, &receiver{answer: down}, spool.Options{})
		push(t, q, "a")
		if err := q.Push(t.Context(), nil); !errors.Is(err, wab.ErrRecordSize) {
			t.Errorf("an empty record: %v", err)
		}
		waited := make(chan error)
		go func() { waited <- q.Wait(t.Context()) }()
		time.Sleep(time.Second)
		must(t, q.Close())
		errs := []error{<-waited, q.Push(t.Context(), []byte("b")), q.Requeue(t.Context()), q.Drop(t.Context())}
		for _, err := range q.DeadLetters() {
			errs = append(errs, err)
		}
		for i := range 5 {
			if !errors.Is(errs[i], spool.ErrClosed) {
				t.Errorf("call %d: %v", i, errs[i])
			}
		}
		wantStats(t, q, spool.Stats{Waiting: 1})
	})
}

type closeCounter struct {
	sinks.Discard
	closed int
}

func (c *closeCounter) Close() error {
	c.closed++
	return nil
}

type sinkWithInOrder struct{ sinks.Sink }

func (sinkWithInOrder) InOrder() bool { return true }

func TestASinkThatAsksForOrderInVainIsRefused(t *testing.T) {
	_, err := spool.Open(t.TempDir(), sinkWithInOrder{sinks.Func(new(receiver).send)}, spool.Options{})
	if err == nil || !strings.Contains(err.Error(), "a method Abilities") {
		t.Errorf("got %v", err)
	}
}

func TestOpenExplainsWhatItRefuses(t *testing.T) {
	taken, free := t.TempDir(), filepath.Join(t.TempDir(), "data")
	open(t, taken, &receiver{}, spool.Options{})
	for _, c := range []struct {
		dir  string
		o    spool.Options
		want string
	}{
		{taken, spool.Options{}, "another queue"},
		{"", spool.Options{}, "empty"},
		{filepath.Join(taken, "instance"), spool.Options{}, "instance"},
		{free, spool.Options{MaxBytes: 100}, "at least 1048576"},
		{free, spool.Options{Concurrency: -1}, "Concurrency is -1"},
		{free, spool.Options{OrderKey: "customer"}, "{.customer}"},
	} {
		sink := &closeCounter{}
		if _, err := spool.Open(c.dir, sink, c.o); err == nil || !strings.Contains(err.Error(), c.want) || sink.closed != 1 {
			t.Errorf("want %q; got %v, and the sink was closed %d times", c.want, err, sink.closed)
		}
	}
	for _, sink := range []sinks.Sink{nil, sinks.Func(nil)} {
		if _, err := spool.Open(free, sink, spool.Options{}); err == nil {
			t.Errorf("%#v was accepted as a sink", sink)
		}
	}
	if _, err := os.Stat(free); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a refusal made a directory: %v", err)
	}
}

// A Kubernetes volume with an fsGroup gets these modes at each mount.
func TestWidenedModesAreRepaired(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		q, _ := open(t, dir, &receiver{answer: down}, spool.Options{})
		push(t, q, "a")
		must(t, q.Close())
		must(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			return cmp.Or(err, os.Chmod(path, 0o770))
		}))
		to := &receiver{}
		q, _ = open(t, dir, to, spool.Options{})
		wait(t, q)
		to.wantOnce(t, []string{"a"})
	})
}
