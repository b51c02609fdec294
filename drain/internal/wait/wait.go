// Package wait has what the parts of the drain need to wait for a time or for each other. Throughout the drain, a
// zero deadline means that only an event can end the wait.
package wait

import "time"

// Waker wakes a goroutine that receives from it. Wake-ups that come before it receives count as one.
type Waker chan struct{}

// NewWaker returns a Waker without a pending wake-up.
func NewWaker() Waker { return make(Waker, 1) }

// Wake does not block.
func (w Waker) Wake() {
	select {
	case w <- struct{}{}:
	default:
	}
}

// Earliest returns the earliest of the times that are not zero.
func Earliest(times ...time.Time) (at time.Time) {
	for _, t := range times {
		if t.IsZero() {
			continue
		}
		if at.IsZero() || t.Before(at) {
			at = t
		}
	}
	return at
}

// Latest returns the later of two times.
func Latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
