// Package event wakes every goroutine that waits for a change.
package event

import "sync"

// Event broadcasts a recurring change, like a sync.Cond that works with select. The zero value is
// ready to use. Guard it with the same lock as the state it reports on, so no wakeup is lost:
//
//	mu.Lock()
//	for !ready {
//		changed := e.Next()
//		mu.Unlock()
//		select {
//		case <-changed:
//		case <-ctx.Done():
//			return ctx.Err()
//		}
//		mu.Lock()
//	}
//	mu.Unlock()
type Event struct {
	next chan struct{} // nil if there are no waiters
}

// Next returns a channel that is closed by the next call to Broadcast.
func (e *Event) Next() <-chan struct{} {
	if e.next == nil {
		e.next = make(chan struct{})
	}
	return e.next
}

// Broadcast wakes all waiters. It does nothing if there are none.
func (e *Event) Broadcast() {
	if e.next != nil {
		close(e.next)
		e.next = nil
	}
}

// Signal is an Event with its own lock. To avoid lost wakeups, call Next before checking the
// condition.
type Signal struct {
	mu    sync.Mutex
	event Event
}

// Next returns a channel that is closed by the next call of Broadcast.
func (s *Signal) Next() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.event.Next()
}

// Broadcast wakes all waiters.
func (s *Signal) Broadcast() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.event.Broadcast()
}
