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

// Value is the result of a read that may hang. The zero value is ready to use, and safe for concurrent use.
type Value[T any] struct {
	mu      sync.Mutex
	last    T
	overdue int // reads that their callers have given up
}

// Last returns the result of the last read that has ended.
func (v *Value[T]) Last() T {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.last
}

// Get returns the result of read. If that takes too long, or an earlier read still hangs, it returns the last result
// and false instead.
func (v *Value[T]) Get(read func() T) (result T, isCurrent bool) {
	v.mu.Lock()
	last, hangs := v.last, v.overdue > 0
	v.mu.Unlock()
	if hangs {
		return last, false
	}

	done := make(chan T, 1)
	givenUp := false // guarded by mu
	go func() {
		got := read()
		v.mu.Lock()
		defer v.mu.Unlock()
		v.last = got
		done <- got
		if givenUp {
			v.overdue--
		}
	}()
	select {
	case result = <-done:
		return result, true
	case <-time.After(readWait):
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
