package spool_test

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/spool"
)

// backoff is the kubelet's delay before it restarts a container.
type backoff struct{ last time.Duration }

// after returns the delay that follows a run of the given length.
func (b *backoff) after(run time.Duration) time.Duration {
	if run >= 10*time.Minute {
		b.last = 0
	}
	b.last = min(max(2*b.last, 10*time.Second), 5*time.Minute)
	return b.last
}

// killAndDiscard is like kill, but frees the space of dir, because a crash loop makes many copies.
func killAndDiscard(t *testing.T, q *spool.Queue, dir string) string {
	t.Helper()
	left := kill(t, q, dir)
	must(t, os.RemoveAll(dir))
	return left
}

// The endpoint hangs, and a liveness probe kills each run. No record is at fault.
func TestKillsDuringAnOutageDelayRecordsOnlyBriefly(t *testing.T) {
	testtier.Extended(t)
	for name, o := range map[string]spool.Options{
		"unkeyed": {}, "keyed": {OrderKey: "{.key}"}, "one key": {OrderKey: "{shard}"}, "serial": {Concurrency: 1},
	} {
		// The counts rise and fall in a cycle, and the outage can end at any point of it.
		for _, kills := range []int{5, 6, 7, 8, 25} {
			t.Run(fmt.Sprint(name, "/", kills), func(t *testing.T) {
				inBubble(t, func(t *testing.T, dir string) {
					all := numbered(100)
					hangs := &receiver{answer: func(ctx context.Context, _ string) error { return timeOut(ctx) }}
					var supervisor backoff
					for run := range kills {
						q, _ := open(t, dir, hangs, o)
						if run == 0 {
							push(t, q, all...)
						}
						time.Sleep(30 * time.Second)
						dir = killAndDiscard(t, q, dir)
						time.Sleep(supervisor.after(30 * time.Second))
					}

					to := new(receiver)
					q, _ := open(t, dir, to, o)
					time.Sleep(61 * time.Second)
					wantStats(t, q, spool.Stats{Delivered: 100})
					must(t, q.Close())
					keepsOneOrder := o.Concurrency == 1 || o.OrderKey == "{shard}"
					if keepsOneOrder && !slices.Equal(to.accepted, all) {
						t.Errorf("the records arrived as %v", to.accepted)
					}
				})
			})
		}
	}
}

func TestDeadlyRecordsDoNotKeepTheProgramDown(t *testing.T) {
	testtier.Extended(t)
	spaced := func(count, first, step int) (positions []int) {
		for i := range count {
			positions = append(positions, first+i*step)
		}
		return positions
	}
	cases := []struct {
		deadly    []int
		callTime  time.Duration
		mostDown  time.Duration
		mostKills int
	}{
		{spaced(10, 5, 10), 10 * time.Millisecond, 2 * time.Hour, 35},
		{spaced(10, 0, 1), 10 * time.Millisecond, 2 * time.Hour, 35},
		{spaced(10, 90, 1), time.Second, 2 * time.Hour, 35},
		{spaced(10, 0, 10), 0, 2 * time.Hour, 35},
		{spaced(10, 9, 10), 5 * time.Second, 2 * time.Hour, 35},
		{spaced(1, 0, 0), 10 * time.Millisecond, 20 * time.Minute, 10},
		{spaced(1, 99, 0), time.Second, 20 * time.Minute, 10},
		{spaced(2, 30, 40), time.Second, time.Hour, 20},
		{spaced(3, 10, 33), 10 * time.Millisecond, time.Hour, 25},
		{spaced(5, 40, 3), time.Second, time.Hour, 30},
		{spaced(14, 2, 7), 0, 2 * time.Hour, 45},
	}
	for _, c := range cases {
		t.Run(fmt.Sprint(c.deadly, c.callTime), func(t *testing.T) {
			inBubble(t, func(t *testing.T, dir string) {
				stats, down, kills := superviseForFourHours(t, dir, c.deadly, c.callTime)
				t.Logf("%d kills, down for %v", kills, down)
				want := spool.Stats{Delivered: int64(100 - len(c.deadly)), Waiting: int64(len(c.deadly))}
				if stats != want || down > c.mostDown || kills > c.mostKills {
					t.Errorf("after %d kills and %v without the program, Stats = %+v", kills, down, stats)
				}
			})
		})
	}
}

// superviseForFourHours runs a program with 100 records, some of which kill it halfway through their call.
func superviseForFourHours(
	t *testing.T, dir string, deadly []int, callTime time.Duration,
) (last spool.Stats, down time.Duration, kills int) {
	t.Helper()
	end := time.Now().Add(4 * time.Hour)
	var supervisor backoff
	for time.Now().Before(end) {
		process, die := context.WithCancel(t.Context())
		to := scripted(func(ctx context.Context, n, _ int) error {
			time.Sleep(callTime / 2)
			if slices.Contains(deadly, n) {
				die()
			}
			time.Sleep(callTime / 2)
			if process.Err() != nil { // no call returns in a dead process
				return timeOut(ctx)
			}
			return nil
		})
		began := time.Now()
		q, _ := open(t, dir, &to.receiver, spool.Options{})
		if kills == 0 {
			push(t, q, numbered(100)...)
		}
		select {
		case <-process.Done():
		case <-time.After(time.Until(end)):
			die()
			return q.Stats(), down, kills
		}
		last = q.Stats()
		kills++
		delay := supervisor.after(time.Since(began))
		restart := time.Now().Add(delay)
		dir = killAndDiscard(t, q, dir)
		time.Sleep(time.Until(restart))
		down += delay
	}
	return last, down, kills
}

// The program is busy whenever it is killed, and never runs for as long as its suspect's delay.
func TestKillsDuringHarmlessCallsDoNotStarveASuspect(t *testing.T) {
	testtier.Extended(t)
	inBubble(t, func(t *testing.T, dir string) {
		hangs := &receiver{answer: func(ctx context.Context, _ string) error { return timeOut(ctx) }}
		for run := range 5 {
			q, _ := open(t, dir, hangs, spool.Options{})
			if run == 0 {
				push(t, q, "suspect")
			}
			time.Sleep(30 * time.Second)
			dir = killAndDiscard(t, q, dir)
		}

		var seen sync.Map
		to := &receiver{answer: func(ctx context.Context, payload string) error {
			if _, isRepeat := seen.LoadOrStore(payload, true); !isRepeat && strings.HasPrefix(payload, "busy") {
				return timeOut(ctx)
			}
			return nil
		}}
		for run := range 5 {
			q, _ := open(t, dir, to, spool.Options{})
			time.Sleep(25 * time.Second)
			push(t, q, fmt.Sprint("busy ", run))
			time.Sleep(5 * time.Second)
			dir = killAndDiscard(t, q, dir)
		}
		if !slices.Contains(to.accepted, "suspect") {
			t.Errorf("only %q were delivered", to.accepted)
		}
	})
}

// The journal keeps a success for each call that it has noted, so its size shows their number.
func TestOnlyAnUncleanEndMakesAFastBacklogPayForNotes(t *testing.T) {
	const records, entryBytes = 1000, 64
	for _, isKilled := range []bool{false, true} {
		inBubble(t, func(t *testing.T, dir string) {
			q, _ := open(t, dir, &receiver{answer: down}, spool.Options{})
			push(t, q, numbered(records)...)
			must(t, q.Close())
			if isKilled {
				q, _ = open(t, dir, &receiver{answer: down}, spool.Options{})
				dir = kill(t, q, dir)
			}

			to := new(receiver)
			q, _ = open(t, dir, to, spool.Options{})
			wait(t, q)
			to.wantOnce(t, numbered(records))
			journal, err := os.Stat(filesOf(t, dir, "calls")[0])
			must(t, err)
			notes := journal.Size() / entryBytes
			if isKilled && notes < records || !isKilled && notes > records/3 {
				t.Errorf("killed: %t; the journal has %d entries", isKilled, notes)
			}
		})
	}
}
