// Package turntest makes a simulation deterministic. In a synctest bubble, goroutines that wake at the same virtual
// instant still race. A Scheduler lets only one of them run at a time, if they wait for their turns as package turn
// describes. See docs/development/testing.md, "Replaying a seed".
package turntest

import (
	"flag"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/weir-agent/weir/internal/base/turn"
	"github.com/weir-agent/weir/internal/test/testtier"
)

// GoChooses is the order that is left to Go's own scheduler. The race detector needs it, because turns synchronize
// all goroutines, and so hide their races.
const GoChooses = -1

var orderFlag = flag.Int("order", defaultOrder(), "which order of goroutines a seed gets; -1 leaves it to Go")

func defaultOrder() int {
	if testtier.Race() {
		return GoChooses
	}
	return 0
}

// Orders returns the n orders that begin with that of the flag -order. If Go chooses, it does so in all of them.
func Orders(n int) []int {
	orders := slices.Repeat([]int{*orderFlag}, n)
	for i := range orders {
		if orders[i] != GoChooses {
			orders[i] += i
		}
	}
	return orders
}

// Order returns the value of the flag -order.
func Order() int { return *orderFlag }

// InArrivalOrder is like synctest.Test, with a Scheduler that serves the goroutines as they have come.
func InArrivalOrder(t *testing.T, run func(*testing.T)) { runWith(t, nil, run) }

// InDrawnOrder is like synctest.Test, with a Scheduler that draws the next goroutine. Each pair of a seed and an order
// gives other draws. For the order GoChooses, there is no Scheduler.
func InDrawnOrder(t *testing.T, seed uint64, order int, run func(*testing.T)) {
	if order == GoChooses {
		synctest.Test(t, run)
		return
	}
	runWith(t, rand.New(rand.NewPCG(^seed, uint64(order))), run) // a history draws its steps from seed itself
}

// schedulers has the Scheduler of each *testing.T that runs under one.
var schedulers sync.Map

func runWith(t *testing.T, random *rand.Rand, run func(*testing.T)) {
	synctest.Test(t, func(t *testing.T) {
		s := &Scheduler{wake: make(chan struct{}, 1), random: random}
		schedulers.Store(t, s)
		go s.run()
		t.Cleanup(func() {
			s.Settle()
			close(s.wake)
			schedulers.Delete(t)
		})
		run(t)
	})
}

// Of returns the Scheduler of a test, or nil if Go chooses the order.
func Of(t *testing.T) *Scheduler {
	found, _ := schedulers.Load(t)
	s, _ := found.(*Scheduler)
	return s
}

// A Scheduler waits until every goroutine of its bubble is blocked, and then lets one continue. No virtual time passes
// while a goroutine waits for its turn. The methods of a nil Scheduler do nothing.
type Scheduler struct {
	random *rand.Rand // it is nil for the order of arrival
	wake   chan struct{}

	mu      sync.Mutex
	joined  int
	arrived []waiter // since the last turn, in an order that Go has chosen
	queue   []waiter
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

func (s *Scheduler) run() {
	for range s.wake {
		for synctest.Wait(); s.resumeNext(); synctest.Wait() {
		}
	}
}

func (s *Scheduler) resumeNext() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	slices.SortFunc(s.arrived, func(a, b waiter) int { return a.id - b.id })
	s.queue = append(s.queue, s.arrived...)
	s.arrived = s.arrived[:0]
	if len(s.queue) == 0 {
		return false
	}
	next := s.chooseLocked()
	close(s.queue[next].resume)
	s.queue = slices.Delete(s.queue, next, next+1)
	return true
}

// chooseLocked returns the index of the waiter that runs next.
func (s *Scheduler) chooseLocked() int {
	if first := slices.IndexFunc(s.queue, func(w waiter) bool { return w.id == goesFirst }); first >= 0 {
		return first
	}
	next := 0
	if s.random != nil {
		next = s.random.IntN(len(s.queue))
	}
	if s.queue[next].id == goesLast {
		next = (next + 1) % len(s.queue)
	}
	return next
}

func (s *Scheduler) wait(id int) {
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

// Turns returns the Scheduler in the form that the product takes.
func (s *Scheduler) Turns() turn.Scheduler {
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

// Settle blocks the test's goroutine until nothing else can run at this instant.
func (s *Scheduler) Settle() {
	if s != nil {
		s.wait(goesLast)
	}
}

// AwaitOthers lets the goroutines that take no turns run until they block. The caller keeps its turn.
func (s *Scheduler) AwaitOthers() {
	if s != nil {
		s.wait(goesFirst)
	}
}
