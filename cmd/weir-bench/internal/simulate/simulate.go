// Package simulate predicts weir's ack rate on a hypothetical machine from costs measured on a real
// one.
package simulate

import (
	"container/heap"
	"time"
)

// Machine is the simulated host. Its disk syncs all shards in parallel.
type Machine struct {
	Cores int
	Sync  time.Duration // one fdatasync
}

// Costs are CPU times.
type Costs struct {
	Read  time.Duration // per record: read and append it
	Ack   time.Duration // per record: write its ack
	Group time.Duration // per group: write and sync it
	Load  time.Duration // per record: the producer reads the ack and sends the next record
}

// Load describes synchronous producers, spread evenly over the shards.
type Load struct{ Producers, Shards int }

// Result is the predicted performance.
type Result struct {
	PerSecond float64
	PerSync   float64       // records per fdatasync
	Wait      time.Duration // mean latency, including the producer's CPU time
}

// Run simulates a load for length, after a warm-up of half that time.
//
// Each shard loops: it reads all pending records, syncs them, and acks them one by one. Shards and
// producers share the cores without preemption.
func Run(m Machine, c Costs, l Load, length time.Duration) Result {
	s := &simulation{machine: m, costs: c, free: m.Cores}
	shards := make([]shard, l.Shards)
	for i := range shards {
		shards[i].s = s
	}
	for i := range l.Producers {
		to := &shards[i%l.Shards]
		s.compute(c.Load, func() { to.arrive() })
	}
	s.runUntil(length / 2)
	acked, syncs := s.acked, s.syncs
	s.runUntil(length/2 + length)
	acked, syncs = s.acked-acked, s.syncs-syncs
	r := Result{PerSecond: float64(acked) / length.Seconds(), PerSync: float64(acked) / float64(max(1, syncs))}
	if acked > 0 {
		r.Wait = length * time.Duration(l.Producers) / time.Duration(acked)
	}
	return r
}

type simulation struct {
	machine   Machine
	costs     Costs
	now       time.Duration
	events    events
	free      int    // idle cores
	ready     []task // waiting for a core
	scheduled int    // events scheduled so far
	acked     int
	syncs     int
}

type task struct {
	cost time.Duration
	then func()
}

// runUntil processes all events up to end.
func (s *simulation) runUntil(end time.Duration) {
	for len(s.events) > 0 && s.events[0].at <= end {
		e := heap.Pop(&s.events).(event)
		s.now = e.at
		e.do()
	}
}

// after schedules do to run after d.
func (s *simulation) after(d time.Duration, do func()) {
	s.scheduled++
	heap.Push(&s.events, event{s.now + d, s.scheduled, do})
}

// compute queues a task that occupies a core for cost, and calls then when it completes.
func (s *simulation) compute(cost time.Duration, then func()) {
	s.ready = append(s.ready, task{cost, then})
	s.schedule()
}

func (s *simulation) schedule() {
	for s.free > 0 && len(s.ready) > 0 {
		t := s.ready[0]
		s.ready = s.ready[1:]
		s.free--
		s.after(t.cost, func() {
			s.free++
			t.then()
			s.schedule()
		})
	}
}

type shard struct {
	s       *simulation
	arrived int // records
	busy    bool
}

func (h *shard) arrive() {
	h.arrived++
	if !h.busy {
		h.commit()
	}
}

// commit reads, syncs and acks the pending records.
func (h *shard) commit() {
	n := h.arrived
	h.arrived, h.busy = 0, n > 0
	if n == 0 {
		return
	}
	h.s.compute(time.Duration(n)*h.s.costs.Read+h.s.costs.Group, func() {
		h.s.after(h.s.machine.Sync, func() {
			h.s.syncs++
			h.ack(n)
		})
	})
}

func (h *shard) ack(n int) {
	if n == 0 {
		h.commit()
		return
	}
	h.s.compute(h.s.costs.Ack, func() {
		h.s.acked++
		h.s.compute(h.s.costs.Load, h.arrive)
		h.ack(n - 1)
	})
}

// events is a heap ordered by time, with ties broken by creation order.
type events []event

type event struct {
	at  time.Duration
	seq int
	do  func()
}

func (e events) Len() int { return len(e) }

func (e events) Less(i, j int) bool {
	return e[i].at < e[j].at || e[i].at == e[j].at && e[i].seq < e[j].seq
}

func (e events) Swap(i, j int) { e[i], e[j] = e[j], e[i] }

func (e *events) Push(v any) { *e = append(*e, v.(event)) }

func (e *events) Pop() any {
	last := (*e)[len(*e)-1]
	*e = (*e)[:len(*e)-1]
	return last
}
