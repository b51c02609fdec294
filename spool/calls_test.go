package spool_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/spool"
)

// script is a receiver whose answer depends on the number of a record, and of its call.
type script struct {
	receiver
	countMu sync.Mutex
	counts  map[int]int
}

func scripted(answer func(ctx context.Context, n, call int) error) *script {
	s := &script{counts: map[int]int{}}
	s.answer = func(ctx context.Context, payload string) error {
		var key, n int
		_, _ = fmt.Sscanf(payload, `{"key":%d,"n":%d}`, &key, &n)
		s.countMu.Lock()
		s.counts[n]++
		call := s.counts[n]
		s.countMu.Unlock()
		return answer(ctx, n, call)
	}
	return s
}

func (s *script) wantCalls(t *testing.T, n, want int) {
	t.Helper()
	s.countMu.Lock()
	defer s.countMu.Unlock()
	if s.counts[n] != want {
		t.Errorf("record %d had %d calls, want %d", n, s.counts[n], want)
	}
}

// hang returns when the test ends.
func hang(t *testing.T) error {
	<-t.Context().Done()
	return errors.New("hung")
}

func timeOut(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestALateResultCounts(t *testing.T) {
	for _, c := range []struct {
		options spool.Options
		takes   time.Duration
	}{
		{spool.Options{}, 1700 * time.Millisecond},
		{spool.Options{}, 9 * time.Second},
		{spool.Options{OrderKey: "{.key}"}, 1700 * time.Millisecond},
		{spool.Options{OrderKey: "{.key}"}, 30 * time.Second},
		{spool.Options{Concurrency: 1}, 30 * time.Second},
	} {
		inBubble(t, func(t *testing.T, dir string) {
			to := scripted(func(_ context.Context, n, _ int) error {
				if n == 1 {
					time.Sleep(c.takes)
				}
				return nil
			})
			isOrdered := c.options != spool.Options{}
			c.options.Timeout = time.Second
			q, log := open(t, dir, &to.receiver, c.options)
			all := numbered(20)
			push(t, q, all...)
			wait(t, q)
			to.wantCalls(t, 1, 1)
			to.wantOnce(t, all)
			wasOvertaken := slices.Index(to.accepted, all[8]) < slices.Index(to.accepted, all[1])
			if isOrdered == wasOvertaken {
				t.Errorf("%+v: got %v", c, to.accepted)
			}
			if !strings.Contains(log.String(), "has not returned within") {
				t.Errorf("%+v: the log output is %s", c, log)
			}
		})
	}
}

func TestOnlyARecordWithoutAKeyIsCalledAgainAfterTenTimeouts(t *testing.T) {
	for key, want := range map[string]int{"": 2, "{.missing}": 2, "{.n}": 1} {
		inBubble(t, func(t *testing.T, dir string) {
			to := scripted(func(_ context.Context, _, call int) error {
				if call == 1 {
					return hang(t)
				}
				return nil
			})
			q, _ := open(t, dir, &to.receiver, spool.Options{OrderKey: key, Concurrency: 4, Timeout: 10 * time.Second})
			push(t, q, numbered(4)...)
			time.Sleep(99 * time.Second)
			to.wantCalls(t, 3, 1)
			time.Sleep(2 * time.Second)
			to.wantCalls(t, 3, want)
		})
	}
}

func TestTheFirstSuccessOfTwoCallsCounts(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		to := scripted(func(_ context.Context, _, call int) error {
			if call > 1 {
				return hang(t)
			}
			time.Sleep(11 * time.Second)
			return nil
		})
		q, _ := open(t, dir, &to.receiver, spool.Options{Timeout: time.Second})
		push(t, q, numbered(1)...)
		wait(t, q)
		to.wantCalls(t, 0, 2)
	})
}

func TestCallsThatNeverReturnAreBounded(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		to := scripted(func(context.Context, int, int) error { return hang(t) })
		q, _ := open(t, dir, &to.receiver, spool.Options{Concurrency: 2, Timeout: time.Second})
		push(t, q, numbered(20)...)
		time.Sleep(5 * time.Minute)
		synctest.Wait()
		wantStats(t, q, spool.Stats{Waiting: 20})
		must(t, q.Close())
		to.mu.Lock()
		defer to.mu.Unlock()
		if to.peak != 6 {
			t.Errorf("%d calls ran, want two with a slot and four abandoned", to.peak)
		}
	})
}

func TestSlowAndFailingCallsDoNotDelayOthers(t *testing.T) {
	testtier.Extended(t)
	const ms, s = time.Millisecond, time.Second
	ownDeadline := func(context.Context, *testing.T) error { return context.DeadlineExceeded }
	timesOut := func(ctx context.Context, _ *testing.T) error { return timeOut(ctx) }
	hangs := func(_ context.Context, t *testing.T) error { return hang(t) }
	exits := func(context.Context, *testing.T) error {
		runtime.Goexit()
		return nil
	}
	for _, c := range []struct {
		name                        string
		records, concurrency, every int // the last of every so many records is bad
		bad                         func(context.Context, *testing.T) error
		each, within                time.Duration
	}{
		// The concurrency doubles from four, which takes a call's time for each step.
		{"slow", 640, 64, 1000, nil, 20 * s, 320 * s},
		{"late", 48, 0, 1000, nil, 70 * s, 370 * s},
		// Five rounds have room for 48 calls, but only if the adaptive limit never yields a slot to the parked records.
		{"parked", 44, 0, 1000, nil, 130 * s, 700 * s},
		{"own deadline", 1000, 0, 10, ownDeadline, s, 120 * s},
		{"slow with errors", 640, 64, 10, ownDeadline, 20 * s, 400 * s},
		{"timeouts among fast calls", 1000, 0, 300, timesOut, ms, 2 * s},
		{"timeouts among slow calls", 1000, 0, 300, timesOut, 5 * s, 400 * s},
		{"hung", 1000, 0, 100, hangs, ms, 3 * s},
		{"Goexit", 100, 0, 30, exits, ms, 3 * s},
	} {
		for _, key := range []string{"", "{.n}"} {
			inBubble(t, func(t *testing.T, dir string) {
				to := scripted(func(ctx context.Context, n, _ int) error {
					time.Sleep(c.each)
					if (n+1)%c.every == 0 {
						return c.bad(ctx, t)
					}
					return nil
				})
				q, log := open(t, dir, &to.receiver, spool.Options{Concurrency: c.concurrency, OrderKey: key})
				push(t, q, numbered(c.records)...)
				good := c.records - c.records/c.every
				began := time.Now()
				for q.Stats().Delivered < int64(good) && time.Since(began) < c.within {
					time.Sleep(c.within / 200)
				}
				t.Logf("%s, key %q: %v", c.name, key, time.Since(began))
				synctest.Wait()
				wantStats(t, q, spool.Stats{Delivered: int64(good), Waiting: int64(c.records - good)})
				if c.name == "hung" {
					time.Sleep(62 * s)
					log.Want(t, "has not returned within")
				}
				if strings.Contains(log.String(), "stalled") {
					t.Errorf("%s: the log output is %s", c.name, log)
				}
				must(t, q.Close())
				time.Sleep(c.each) // for the calls that still run
			})
		}
	}
}

// The retry after a failure, and the probe that follows it, usually have their lane to themselves.
func TestRecordsThatKeepTimingOutDoNotDelayNewOnes(t *testing.T) {
	for _, key := range []string{"", "{.n}"} {
		inBubble(t, func(t *testing.T, dir string) {
			to := scripted(func(ctx context.Context, n, _ int) error {
				if n < 3 {
					return timeOut(ctx)
				}
				return nil
			})
			q, _ := open(t, dir, &to.receiver, spool.Options{OrderKey: key})
			all := numbered(20)
			push(t, q, all[:3]...)
			time.Sleep(150 * time.Second)
			for i, text := range all[3:] {
				push(t, q, text)
				time.Sleep(13 * time.Second)
				synctest.Wait()
				wantStats(t, q, spool.Stats{Delivered: int64(i + 1), Waiting: 3})
			}
		})
	}
}

func TestASlowProbeDelaysNoOtherRecordAndIsNotRepeated(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		var probed atomic.Bool
		to := scripted(func(ctx context.Context, n, _ int) error {
			if n == 0 && !probed.Load() {
				return down(ctx, "")
			}
			if !probed.Swap(true) {
				time.Sleep(50 * time.Second)
			}
			return nil
		})
		q, _ := open(t, dir, &to.receiver, spool.Options{})
		all := numbered(5)
		push(t, q, all[0])
		time.Sleep(time.Second)
		push(t, q, all[1:]...)
		time.Sleep(40 * time.Second)
		synctest.Wait()
		wantStats(t, q, spool.Stats{Delivered: 4, Waiting: 1})
		wait(t, q)
		must(t, q.Close())
		to.wantOnce(t, all)
	})
}

func TestAnOverloadedServerGetsFewerCalls(t *testing.T) {
	testtier.Extended(t)
	inBubble(t, func(t *testing.T, dir string) {
		var mu sync.Mutex
		var busyUntil time.Time // of its one worker, which also serves callers that have left
		to := scripted(func(ctx context.Context, _, _ int) error {
			mu.Lock()
			busyUntil = time.Now().Add(max(time.Until(busyUntil), 0) + 6*time.Second)
			answered := time.After(time.Until(busyUntil))
			mu.Unlock()
			select {
			case <-answered:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		})
		q, _ := open(t, dir, &to.receiver, spool.Options{})
		push(t, q, numbered(300)...)
		time.Sleep(45 * time.Minute) // it needs 30
		wantStats(t, q, spool.Stats{Delivered: 300})
	})
}

// The server has other users, who would wait in the same queue.
func TestAQueueAtTheServerLowersTheConcurrency(t *testing.T) {
	testtier.Extended(t)
	for _, concurrency := range []int{0, 64} {
		inBubble(t, func(t *testing.T, dir string) {
			const records, each = 1000, 200 * time.Millisecond
			workers := make(chan bool, 2)
			var total atomic.Int64
			to := scripted(func(context.Context, int, int) error {
				began := time.Now()
				workers <- true
				time.Sleep(each)
				<-workers
				total.Add(int64(time.Since(began)))
				return nil
			})
			q, _ := open(t, dir, &to.receiver, spool.Options{Concurrency: concurrency})
			push(t, q, numbered(records)...)
			time.Sleep(records * each * 2 / 3)
			wantStats(t, q, spool.Stats{Delivered: records})
			if mean := time.Duration(total.Load() / records); mean > 3*each {
				t.Errorf("Concurrency %d: a call of %v took %v on average", concurrency, each, mean)
			}
		})
	}
}

func TestSlowCallsAfterFastOnesKeepTheirConcurrency(t *testing.T) {
	testtier.Extended(t)
	inBubble(t, func(t *testing.T, dir string) {
		to := scripted(func(_ context.Context, n, _ int) error {
			time.Sleep(3 * time.Millisecond)
			if n >= 200 {
				time.Sleep(300 * time.Millisecond)
			}
			return nil
		})
		q, _ := open(t, dir, &to.receiver, spool.Options{Concurrency: 64})
		push(t, q, numbered(1280)...)
		time.Sleep(15 * time.Second) // three times what a plain pool needs
		wantStats(t, q, spool.Stats{Delivered: 1280})
	})
}

func TestNoCallOverlapsOrFollowsASuccessOfItsRecord(t *testing.T) {
	const ms = time.Millisecond
	for seed := range uint64(6) {
		inBubble(t, func(t *testing.T, dir string) {
			o := spool.Options{
				Timeout: 2 * time.Second, OrderKey: []string{"", "{.key}"}[seed%2], Concurrency: []int{1, 3, 16}[seed%3],
			}
			var busy, succeeded sync.Map
			to := scripted(func(_ context.Context, n, call int) error {
				if _, overlaps := busy.Swap(n, true); overlaps {
					t.Errorf("seed %d: record %d has two calls", seed, n)
				}
				defer busy.Delete(n)
				if _, inOrder := succeeded.Load(n - 7); o.OrderKey != "" && n >= 7 && !inOrder {
					t.Errorf("seed %d: record %d is out of order", seed, n)
				}
				random := rand.New(rand.NewPCG(seed, uint64(n*100+call)))
				time.Sleep([]time.Duration{0, ms, ms, ms, ms, 700 * ms, 3500 * ms, 9000 * ms}[random.IntN(8)])
				if call <= n%4*random.IntN(3) {
					return errors.New("no")
				}
				succeeded.Store(n, true)
				return nil
			})
			all := numbered(60)
			for part := range slices.Chunk(all, 30) {
				q, _ := open(t, dir, &to.receiver, o)
				push(t, q, part...)
				time.Sleep(15 * time.Second)
				must(t, q.Shutdown(t.Context()))
			}
			q, _ := open(t, dir, &to.receiver, o)
			wait(t, q)
			to.wantOnce(t, all)
			wantStats(t, q, spool.Stats{Delivered: 60})
			if to.peak > o.Concurrency {
				t.Errorf("seed %d: %d calls ran at once", seed, to.peak)
			}
		})
	}
}

func TestAnOutageWhoseCallsFailLateEndsSoon(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		const connectTimeout = 127 * time.Second
		repaired := time.Now().Add(30 * time.Minute)
		to := scripted(func(ctx context.Context, _, _ int) error {
			if time.Now().Before(repaired) {
				time.Sleep(connectTimeout)
				return down(ctx, "")
			}
			time.Sleep(time.Second)
			return nil
		})
		q, _ := open(t, dir, &to.receiver, spool.Options{})
		push(t, q, numbered(100)...)
		time.Sleep(time.Until(repaired) + 2*connectTimeout)
		wantStats(t, q, spool.Stats{Delivered: 100})
	})
}

func TestSlowCallsKeepTheOrderOfASerialQueue(t *testing.T) {
	for _, key := range []string{"", "{.key}"} {
		inBubble(t, func(t *testing.T, dir string) {
			to := scripted(func(_ context.Context, n, _ int) error {
				time.Sleep([]time.Duration{0, time.Second, 0, 0, 20 * time.Second}[n%5])
				return nil
			})
			q, _ := open(t, dir, &to.receiver, spool.Options{Concurrency: 1, OrderKey: key})
			all := numbered(40)
			push(t, q, all...)
			wait(t, q)
			if !slices.Equal(to.accepted, all) {
				t.Errorf("key %q: got %v", key, to.accepted)
			}
		})
	}
}
