package drain_test

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/internal/base/turn"
	"github.com/weir-agent/weir/wab"
)

// scheduler makes a simulation deterministic. Goroutines that wake at the same virtual instant would otherwise race.
//
// It waits until every goroutine of the bubble is blocked, and then lets one continue: first come, first served, and
// by age among those that came together. No virtual time passes while a goroutine waits for its turn.
//
// A nil scheduler leaves the order to Go. That mode finds races, which this one hides.
type scheduler struct {
	mu      sync.Mutex
	joined  int
	arrived []waiter // since the last turn
	queue   []waiter
	wake    chan struct{}
}

type waiter struct {
	id     int
	resume chan struct{}
}

// These ids have a fixed place in the queue.
const (
	goesFirst = -1
	goesLast  = -2
)

// schedulers has the scheduler of each *testing.T that runs under deterministically.
var schedulers sync.Map

// deterministically is like synctest.Test, and the sims that run creates share a scheduler.
func deterministically(t *testing.T, run func(*testing.T)) {
	synctest.Test(t, func(t *testing.T) {
		s := &scheduler{wake: make(chan struct{}, 1)}
		schedulers.Store(t, s)
		go s.run()
		t.Cleanup(func() {
			s.settle()
			close(s.wake)
			schedulers.Delete(t)
		})
		run(t)
	})
}

func schedulerOf(t *testing.T) *scheduler {
	found, _ := schedulers.Load(t)
	s, _ := found.(*scheduler)
	return s
}

func (s *scheduler) run() {
	for range s.wake {
		for synctest.Wait(); s.resumeNext(); synctest.Wait() {
		}
	}
}

func (s *scheduler) resumeNext() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	slices.SortFunc(s.arrived, func(a, b waiter) int { return a.id - b.id })
	s.queue = append(s.queue, s.arrived...)
	s.arrived = s.arrived[:0]
	if len(s.queue) == 0 {
		return false
	}
	next := max(slices.IndexFunc(s.queue, func(w waiter) bool { return w.id == goesFirst }), 0)
	if s.queue[next].id == goesLast && len(s.queue) > 1 {
		next++
	}
	close(s.queue[next].resume)
	s.queue = slices.Delete(s.queue, next, next+1)
	return true
}

func (s *scheduler) wait(id int) {
	w := waiter{id, make(chan struct{})}
	s.mu.Lock()
	s.arrived = append(s.arrived, w)
	s.mu.Unlock()
	select {
	case s.wake <- struct{}{}:
	default:
	}
	<-w.resume
}

func (s *scheduler) turns() turn.Scheduler {
	if s == nil {
		return nil
	}
	return func() turn.Turn {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.joined++
		id := s.joined
		return func() { s.wait(id) }
	}
}

// settle blocks the test until nothing else can run at this instant.
func (s *scheduler) settle() {
	if s != nil {
		s.wait(goesLast)
	}
}

// awaitLog lets the goroutines of the log finish, which take no turns. The caller keeps its turn.
func (s *scheduler) awaitLog() {
	if s != nil {
		s.wait(goesFirst)
	}
}

type rangingShard interface {
	drain.Shard
	Finished() []wab.Range
	ConfirmRanges(pos wab.Position, marks []wab.Position, finished []wab.Range)
	SegmentStates(limit int) []wab.SegmentState
}

// scheduledShard keeps the log's save of one confirm from racing with the next confirm.
type scheduledShard struct {
	rangingShard
	scheduler *scheduler
}

func (s scheduledShard) ConfirmRanges(pos wab.Position, marks []wab.Position, finished []wab.Range) {
	s.rangingShard.ConfirmRanges(pos, marks, finished)
	s.scheduler.awaitLog()
}
