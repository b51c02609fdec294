package runner

import (
	"slices"
	"sync"
	"sync/atomic"
)

// slots admits calls in the order of their arrival. A call that runs alone excludes only timely calls, and only while
// it is timely itself, because a late call may never return. It is safe for concurrent use.
type slots struct {
	mu        sync.Mutex
	free      int
	timely    int
	exclusive bool // a timely call runs alone
	queue     []*slot
	isAwaited atomic.Bool // queue is not empty; it may be read without mu
}

// A slot is one call's claim. Its stage only rises.
type slot struct {
	alone    bool
	stage    stage
	admitted chan struct{} // if it had to wait
}

type stage uint8

const (
	queued stage = iota
	timely
	late
	released
)

// acquire waits until s is admitted, or giveUp is closed.
func (all *slots) acquire(s *slot, giveUp <-chan struct{}) bool {
	all.mu.Lock()
	if len(all.queue) == 0 && all.admitLocked(s) {
		all.mu.Unlock()
		return true
	}
	s.admitted = make(chan struct{})
	all.queue = append(all.queue, s)
	all.isAwaited.Store(true)
	all.mu.Unlock()
	select {
	case <-s.admitted:
		return true
	case <-giveUp:
		all.advance(s, released)
		return false
	}
}

func (all *slots) admitLocked(s *slot) bool {
	wouldHaveCompany := s.alone && all.timely > 0
	if all.free == 0 || all.exclusive || wouldHaveCompany {
		return false
	}
	all.free--
	all.timely++
	all.exclusive = s.alone
	s.stage = timely
	return true
}

// advance makes s late or released, unless it is already.
func (all *slots) advance(s *slot, to stage) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if s.stage >= to {
		return
	}
	if s.stage == queued {
		all.queue = slices.DeleteFunc(all.queue, func(other *slot) bool { return other == s })
	} else if to == released {
		all.free++
	}
	if s.stage == timely {
		all.timely--
		all.exclusive = false
	}
	s.stage = to
	for len(all.queue) > 0 && all.admitLocked(all.queue[0]) {
		close(all.queue[0].admitted)
		all.queue = all.queue[1:]
	}
	all.isAwaited.Store(len(all.queue) > 0)
}
