// Package turn lets a test decide the order in which goroutines run, so that a simulation is deterministic.
//
// Each goroutine gets a Turn from whoever starts it, and waits for that turn whenever it has been blocked. Outside
// tests, the Scheduler and every Turn are nil, and each function here only checks that.
package turn

import (
	"context"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/weir-agent/weir/internal/base/beat"
)

// Scheduler runs one goroutine at a time.
type Scheduler func() Turn

// Turn is a goroutine's place in a Scheduler.
type Turn func()

// Join returns the turn for a goroutine that is about to start.
func (s Scheduler) Join() Turn {
	if s == nil {
		return nil
	}
	return s()
}

// Wait blocks until no other goroutine runs. The caller must hold no lock.
func (t Turn) Wait() {
	if t != nil {
		t()
	}
}

// Go starts f in a group, on a goroutine that has its own turn.
func (s Scheduler) Go(group *sync.WaitGroup, f func(Turn)) {
	own := s.Join()
	group.Go(func() {
		own.Wait()
		f(own)
	})
}

// Sleep is like beat.Sleep, and then waits for the turn.
func (t Turn) Sleep(ctx context.Context, d time.Duration) bool {
	beat.Sleep(ctx, d)
	t.Wait()
	return ctx.Err() == nil
}

// Await blocks until stop is closed, wake has a signal or timer fires, and reports whether the goroutine should go on.
// Any of the channels may be nil. A select chooses at random among those that are ready. So under a Scheduler, Await
// takes both the signal and the timer's value, and a stop has priority.
func (t Turn) Await(stop, wake <-chan struct{}, timer <-chan time.Time) bool {
	isStopped := false
	select {
	case <-stop:
		isStopped = true
	case <-wake:
	case <-timer:
	}
	if t == nil {
		return !isStopped
	}
	t.Wait()
	tryReceive(wake)
	tryReceive(timer)
	return !tryReceive(stop)
}

func tryReceive[T any](from <-chan T) bool {
	select {
	case <-from:
		return true
	default:
		return false
	}
}

// Settled returns the result of wait, which must not block again once it has returned. The goroutine that has ended the
// wait may still be changing that result. So under a Scheduler, Settled calls wait once more in its own turn.
func Settled[T any](t Turn, wait func() (T, error)) (T, error) {
	if t != nil {
		_, _ = wait()
		t.Wait()
	}
	return wait()
}

// Sorted fixes the order of a map's entries under a Scheduler. Without one, the order stays random, which keeps the
// first entry from always being served first.
func Sorted[K comparable, V any](s Scheduler, entries iter.Seq2[K, V], compare func(a, b K) int) iter.Seq2[K, V] {
	if s == nil {
		return entries
	}
	return func(yield func(K, V) bool) {
		all := maps.Collect(entries)
		for _, key := range slices.SortedFunc(maps.Keys(all), compare) {
			if !yield(key, all[key]) {
				return
			}
		}
	}
}
