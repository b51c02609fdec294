// Package nonblock keeps I/O that hangs from stopping its caller, so that a daemon can still report on a hung disk.
package nonblock

import (
	"sync"
	"time"
)

// readWait and logWait add up to less than the second in which a status must answer.
const (
	readWait = 500 * time.Millisecond
	logWait  = 200 * time.Millisecond
)

// longestReadWait applies to a disk that is always slow. It is less than the time after which a disk counts as hung.
const longestReadWait = 8 * time.Second

// Value is the result of a read that may hang. The zero value is ready to use, and safe for concurrent use.
type Value[T any] struct {
	mu      sync.Mutex
	last    T
	overdue int              // reads that their callers have given up
	took    [2]time.Duration // the last reads
	ended   time.Time        // the second of them
}

// Last returns the result of the last read that has ended.
func (v *Value[T]) Last() T {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.last
}

// patienceLocked grows after two slow reads in a row, or a distant mount would never give a current result.
func (v *Value[T]) patienceLocked() time.Duration {
	usual := min(v.took[0], v.took[1])
	return min(max(2*usual, readWait), longestReadWait)
}

// Get returns the result of read. If that takes too long, or an earlier read still hangs, it returns the last result
// and false instead.
func (v *Value[T]) Get(read func() T) (result T, isCurrent bool) {
	v.mu.Lock()
	last, hangs := v.last, v.overdue > 0
	patience := v.patienceLocked()
	v.mu.Unlock()
	if hangs {
		return last, false
	}

	done := make(chan T, 1)
	givenUp := false // guarded by mu
	go func() {
		began := time.Now()
		got := read()
		v.mu.Lock()
		defer v.mu.Unlock()
		v.last = got
		if began.Compare(v.ended) >= 0 { // reads that hang together count once
			v.ended = time.Now()
			v.took = [2]time.Duration{v.took[1], v.ended.Sub(began)}
		}
		done <- got
		if givenUp {
			v.overdue--
		}
	}()
	select {
	case result = <-done:
		return result, true
	case <-time.After(patience):
	}

	v.mu.Lock()
	defer v.mu.Unlock()
	if len(done) > 0 {
		return <-done, true
	}
	givenUp = true
	v.overdue++
	return v.last, false
}
