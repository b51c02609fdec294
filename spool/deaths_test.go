package spool_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/spool"
)

// kill closes q, and returns a directory with what the death of the process would have left instead.
func kill(t *testing.T, q *spool.Queue, dir string) string {
	t.Helper()
	synctest.Wait()
	left := filepath.Join(t.TempDir(), "data")
	must(t, os.Mkdir(left, 0o700))
	must(t, os.CopyFS(left, os.DirFS(dir)))
	must(t, q.Close())
	return left
}

func TestARecordThatKillsTheProcessIsIsolated(t *testing.T) {
	testtier.Extended(t)
	// Record 3 is the killer, and has the same key as 10 and 17.
	for key, waiting := range map[string]int64{"": 1, "{.key}": 3} {
		inBubble(t, func(t *testing.T, dir string) {
			o := spool.Options{OrderKey: key}
			for deaths, delay := range []time.Duration{0, 0, 0, 0, 10 * time.Second, 40 * time.Second, 160 * time.Second} {
				killed := make(chan int, 1)
				var to *script
				to = scripted(func(ctx context.Context, n, _ int) error {
					if n != 3 {
						time.Sleep(10 * time.Millisecond)
						return nil
					}
					time.Sleep(time.Millisecond)
					to.mu.Lock()
					killed <- to.running
					to.mu.Unlock()
					return timeOut(ctx)
				})
				began := time.Now()
				q, log := open(t, dir, &to.receiver, o)
				if deaths == 0 {
					push(t, q, numbered(20)...)
				}
				running := <-killed
				if took := time.Since(began); took.Round(time.Second) != delay || (running == 1) != (deaths >= 2) {
					t.Errorf("after %d deaths, it was one of %d calls after %v", deaths, running, took)
				}
				if delay > 0 {
					synctest.Wait()
					wantStats(t, q, spool.Stats{Delivered: 20 - waiting, Waiting: waiting})
				}
				if strings.Contains(log.String(), "keeps ending") != (delay > 0) {
					t.Errorf("after %d deaths, the log output is %s", deaths, log)
				}
				dir = kill(t, q, dir)
			}

			q, _ := open(t, dir, new(receiver), o)
			wait(t, q)
			must(t, q.Close())
			wantStats(t, q, spool.Stats{Delivered: 20})
			if _, err := os.Stat(filepath.Join(dir, "calls")); err == nil {
				t.Error("the journal has outlived its notes")
			}
		})
	}
}

func TestACallThatOutlastsCloseIsNoDeath(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		to := scripted(func(context.Context, int, int) error { return hang(t) })
		for run := range 5 {
			q, _ := open(t, dir, &to.receiver, spool.Options{})
			if run == 0 {
				push(t, q, numbered(1)...)
			}
			time.Sleep(time.Second)
			must(t, q.Close())
		}
		to.wantCalls(t, 0, 5)
	})
}

// A cron job exits at once if Wait fails, as it does in each run while the endpoint hangs.
func TestAnExitAfterAFailedWaitDelaysNoRecord(t *testing.T) {
	testtier.Extended(t)
	for _, o := range []spool.Options{{}, {OrderKey: "{.key}"}, {Concurrency: 1}} {
		inBubble(t, func(t *testing.T, dir string) {
			hangs := scripted(func(ctx context.Context, _, _ int) error { return timeOut(ctx) })
			all := numbered(10)
			for _, payload := range all {
				q, _ := open(t, dir, &hangs.receiver, o)
				push(t, q, payload)
				waitInVain(t, q, 30*time.Second)
				dir = kill(t, q, dir)
				time.Sleep(5 * time.Minute)
			}

			to := new(receiver)
			q, _ := open(t, dir, to, o)
			time.Sleep(time.Second)
			wantStats(t, q, spool.Stats{Delivered: int64(len(all))})
		})
	}
}

func TestAProgramThatPollsWithWaitStillIsolatesARecord(t *testing.T) {
	testtier.Extended(t)
	inBubble(t, func(t *testing.T, dir string) {
		hangs := scripted(func(ctx context.Context, _, _ int) error { return timeOut(ctx) })
		for deaths := range 5 {
			q, log := open(t, dir, &hangs.receiver, spool.Options{})
			if deaths == 0 {
				push(t, q, numbered(1)...)
			}
			for range 50 {
				waitInVain(t, q, 100*time.Millisecond)
			}
			if isParked := strings.Contains(log.String(), "keeps ending"); isParked != (deaths == 4) {
				t.Errorf("after %d deaths, the log output is %s", deaths, log)
			}
			dir = kill(t, q, dir)
		}
	})
}

func waitInVain(t *testing.T, q *spool.Queue, limit time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	if err := q.Wait(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatal("no record waits")
	}
}

// A goroutine that the function has started can kill the process before the cursor is saved, at every start.
func TestACallThatSucceedsJustBeforeADeathIsNotRepeatedForever(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		q, _ := open(t, dir, &receiver{answer: down}, spool.Options{})
		push(t, q, numbered(1)...)
		must(t, q.Close())
		stored := filepath.Join(t.TempDir(), "data")
		must(t, os.Mkdir(stored, 0o700))
		must(t, os.CopyFS(stored, os.DirFS(dir)))

		to := scripted(func(context.Context, int, int) error { return nil })
		q, _ = open(t, dir, &to.receiver, spool.Options{})
		wait(t, q)
		must(t, os.Rename(filepath.Join(kill(t, q, dir), "calls"), filepath.Join(stored, "calls")))
		q, _ = open(t, stored, &to.receiver, spool.Options{})
		wait(t, q)
		to.wantCalls(t, 0, 1)
	})
}

// With one call at a time, records arrive in order as long as none fails. A program's own exit is no such failure.
func TestExitsWithoutCloseKeepTheOrderOfASerialQueue(t *testing.T) {
	testtier.Extended(t)
	for runs, o := range map[int]spool.Options{5: {}, 6: {OrderKey: "{.key}"}, 9: {Timeout: 2 * time.Second}} {
		inBubble(t, func(t *testing.T, dir string) {
			o.Concurrency = 1
			all := numbered(5)
			slow := scripted(func(ctx context.Context, _, _ int) error { return timeOut(ctx) })
			for run := range runs {
				q, _ := open(t, dir, &slow.receiver, o)
				if run == 0 {
					push(t, q, all...)
				}
				time.Sleep(time.Second)
				dir = kill(t, q, dir)
				time.Sleep(time.Hour)
			}
			slow.wantCalls(t, 1, 0)

			to := new(receiver)
			q, _ := open(t, dir, to, o)
			time.Sleep(11 * time.Second)
			must(t, q.Close())
			if !slices.Equal(to.accepted, all) {
				t.Errorf("after %d runs: got %v", runs, to.accepted)
			}
		})
	}
}

func TestByDefaultNoNumberOfDeathsReordersASerialQueue(t *testing.T) {
	testtier.Extended(t)
	for _, key := range []string{"", "{.key}"} {
		inBubble(t, func(t *testing.T, dir string) {
			o := spool.Options{Concurrency: 1, OrderKey: key}
			all := numbered(50)
			called := make(chan int, len(all))
			slow := scripted(func(ctx context.Context, n, _ int) error {
				called <- n
				return timeOut(ctx)
			})
			for run, pause := range []int{0, 0, 0, 0, 10, 40, 160, 640, 2560} {
				began := time.Now()
				q, log := open(t, dir, &slow.receiver, o)
				if run == 0 {
					push(t, q, all...)
				}
				n := <-called
				if took := time.Since(began); n != 0 || int(took.Seconds()) != pause {
					t.Fatalf("with the key %q, run %d began with record %d after %v", key, run, n, took)
				}
				if strings.Contains(log.String(), "stall") {
					t.Errorf("a pause is no stall: %s", log)
				}
				dir = kill(t, q, dir)
			}

			to := new(receiver)
			q, _ := open(t, dir, to, o)
			time.Sleep(3 * time.Hour)
			must(t, q.Close())
			if !slices.Equal(to.accepted, all) {
				t.Errorf("got %v", to.accepted)
			}
		})
	}
}

func TestASerialQueueWithATimeoutPassesARecordWithoutWhichTheProcessSurvives(t *testing.T) {
	testtier.Extended(t)
	for _, closesDuringPause := range []bool{false, true} {
		inBubble(t, func(t *testing.T, dir string) {
			o := spool.Options{Concurrency: 1, Timeout: time.Minute}
			killed := make(chan bool, 1)
			to := scripted(func(ctx context.Context, n, _ int) error {
				if n > 0 {
					return nil
				}
				killed <- true
				return timeOut(ctx)
			})
			for deaths := range 5 {
				q, _ := open(t, dir, &to.receiver, o)
				if deaths == 0 {
					push(t, q, numbered(5)...)
				}
				if deaths == 4 && closesDuringPause {
					time.Sleep(time.Second)
					must(t, q.Close())
					q, _ = open(t, dir, &to.receiver, o)
				}
				<-killed
				dir = kill(t, q, dir)
			}
			to.wantCalls(t, 1, 0)
			q, _ := open(t, dir, &to.receiver, o)
			time.Sleep(time.Second)
			wantStats(t, q, spool.Stats{Delivered: 4, Waiting: 1})
		})
	}
}

// The journal has only some of the successes that the saved cursor lacks.
func TestARepeatedRecordIsFollowedByTheLaterOnesOfItsKey(t *testing.T) {
	for _, c := range []struct {
		options spool.Options
		want    []int
	}{
		{spool.Options{}, []int{0}},
		{spool.Options{OrderKey: "{.key}"}, []int{0, 7}},
		{spool.Options{Concurrency: 1}, []int{0, 1, 2, 3, 4, 5, 6, 7, 8}},
	} {
		inBubble(t, func(t *testing.T, dir string) {
			all := numbered(9)
			takesNone := scripted(func(ctx context.Context, _, _ int) error { return timeOut(ctx) })
			q, _ := open(t, dir, &takesNone.receiver, c.options)
			push(t, q, all...)
			stored := kill(t, q, dir)

			takesFirst := scripted(func(ctx context.Context, n, _ int) error {
				if n > 0 {
					return timeOut(ctx)
				}
				return nil
			})
			q, _ = open(t, dir, &takesFirst.receiver, spool.Options{Concurrency: 1})
			time.Sleep(time.Second)
			must(t, q.Close()) // which forgets the success of record 0
			q, _ = open(t, dir, new(receiver), c.options)
			wait(t, q)
			must(t, os.Rename(filepath.Join(kill(t, q, dir), "calls"), filepath.Join(stored, "calls")))

			to := new(receiver)
			q, _ = open(t, stored, to, c.options)
			wait(t, q)
			var got []int
			for _, payload := range to.accepted {
				got = append(got, slices.Index(all, payload))
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("%+v: got calls for %v, want %v", c.options, got, c.want)
			}
		})
	}
}
