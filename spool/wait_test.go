package spool_test

import (
	"context"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/spool"
)

func TestAnExitAfterWaitRepeatsNothing(t *testing.T) {
	for _, o := range []spool.Options{{}, {OrderKey: "{.key}"}, {Concurrency: 1}} {
		inBubble(t, func(t *testing.T, dir string) {
			to := new(receiver)
			all := numbered(3)
			for _, payload := range all {
				q, _ := open(t, dir, to, o)
				push(t, q, payload)
				wait(t, q)
				dir = kill(t, q, dir)
				// With a real clock, the journal has no notes of records that this run has pushed.
				must(t, os.RemoveAll(filepath.Join(dir, "calls")))
			}
			to.wantOnce(t, all)
		})
	}
}

func TestWaitForAnEmptyQueueSucceedsAfterItsContextOrTheQueueHasEnded(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		q, _ := open(t, dir, new(receiver), spool.Options{})
		push(t, q, "a")
		time.Sleep(10 * time.Millisecond)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		must(t, q.Wait(ctx))
		must(t, q.Close())
		must(t, q.Wait(ctx))
	})
}

func TestWaitDoesNotSucceedWhileASegmentIsUnreadable(t *testing.T) {
	testtier.Extended(t)
	for _, lasts := range []time.Duration{10 * time.Second, 12 * time.Minute} { // it is quarantined after ten
		inBubble(t, func(t *testing.T, dir string) {
			all := numbered(100)
			q, _ := open(t, dir, &receiver{answer: down}, spool.Options{})
			push(t, q, all...)
			must(t, q.Close())
			restore := makeUnreadable(t, filesOf(t, dir, "shard_00/seg_*")[0])

			to := new(receiver)
			q, _ = open(t, dir, to, spool.Options{})
			waitInVain(t, q, lasts)
			if st := q.Stats(); st.Waiting == 0 {
				t.Errorf("Stats = %+v", st)
			}
			if lasts > time.Minute {
				must(t, q.Close())
				q, _ = open(t, dir, to, spool.Options{})
				waitInVain(t, q, time.Second)
			}
			restore()
			wait(t, q)
			must(t, q.Close())
			// Windows cannot move a held file. It then has a report and is still in the log, and both deliver it.
			if runtime.GOOS == "windows" && lasts > time.Minute {
				to.accepted = slices.Compact(slices.Sorted(slices.Values(to.accepted)))
			}
			to.wantOnce(t, all)
		})
	}
}
