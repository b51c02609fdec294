// Package turn lets a test decide the order in which the drain's goroutines run, so that a simulation is deterministic.
//
// Each goroutine gets a Turn from whoever starts it, and waits for that turn whenever it has been blocked. Outside
// tests, the Scheduler and every Turn are nil, and each function here only checks that.
package turn

import (
	"iter"
	"maps"
	"slices"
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
