package send

import (
	"slices"
	"sync"
	"time"

	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/drain/internal/wait"
	"github.com/weir-agent/weir/internal/delivery/order"
)

// Pacer shares the sink's one pace among the workers, whose lanes take turns.
// It is safe for concurrent use.
type Pacer struct {
	mu      sync.Mutex
	pace    *pace.Pace
	waiting []waiter // oldest first
}

// waiter is a worker that has asked in vain to send for a lane. A worker is known by its Waker.
type waiter struct {
	worker wait.Waker
	lane   pace.Lane
	key    order.ID // of the call that it has asked for last
	kind   pace.Kind
	asked  bool // again, since the worker's last call of sleep
}

// start returns a permit if w may call the sink now. Otherwise it returns when to ask again, or the zero
// time if w will be woken.
func (p *Pacer) start(w wait.Waker, call pace.Lane, kind pace.Kind, size pace.Size, requests int, now time.Time,
) (*pace.Permit, time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	lane := call.ForKey(0) // a lane has one turn for all its keys
	again, ok := p.pace.Ask(call, kind, now)
	if ok && !p.yieldLocked(w, lane, now) {
		p.removeLocked(w, func(v waiter) bool { return v.lane == lane })
		return p.pace.Start(call, kind, size, requests, now), time.Time{}
	}
	i := slices.IndexFunc(p.waiting, func(v waiter) bool { return v.worker == w && v.lane == lane })
	if i < 0 {
		p.waiting = append(p.waiting, waiter{worker: w, lane: lane, key: call.Key, kind: kind, asked: true})
	} else {
		p.waiting[i].key = call.Key
		p.waiting[i].kind = kind
		p.waiting[i].asked = true
	}
	return nil, again
}

// yieldLocked reports whether another lane has waited longer and could send now. If so, it wakes its worker.
func (p *Pacer) yieldLocked(w wait.Waker, lane pace.Lane, now time.Time) bool {
	for _, v := range p.waiting {
		if v.worker == w && v.lane == lane {
			return false
		}
		if _, ok := p.pace.Ask(v.lane.ForKey(v.key), v.kind, now); ok {
			v.worker.Wake()
			return true
		}
	}
	return false
}

// IsContended reports whether a worker other than w waits for a permit of a stream.
func (p *Pacer) IsContended(w wait.Waker, stream int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.waiting, func(v waiter) bool { return v.worker != w && v.lane.Stream == stream })
}

// HoldsBack reports whether w waits for a permit.
func (p *Pacer) HoldsBack(w wait.Waker) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.waiting, func(v waiter) bool { return v.worker == w })
}

// sleep gives up the turns that w has not asked for again. A worker calls it before it waits for an event.
func (p *Pacer) sleep(w wait.Waker) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.removeLocked(w, func(v waiter) bool { return !v.asked })
	for i := range p.waiting {
		if p.waiting[i].worker == w {
			p.waiting[i].asked = false
		}
	}
}

// leave gives up all turns of w.
func (p *Pacer) leave(w wait.Waker) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.removeLocked(w, func(waiter) bool { return true })
}

func (p *Pacer) removeLocked(w wait.Waker, which func(waiter) bool) {
	before := len(p.waiting)
	p.waiting = slices.DeleteFunc(p.waiting, func(v waiter) bool { return v.worker == w && which(v) })
	if len(p.waiting) < before {
		p.wakeOthersLocked(w) // they may have yielded to w
	}
}

func (p *Pacer) wakeOthersLocked(w wait.Waker) {
	for _, v := range p.waiting {
		if v.worker != w {
			v.worker.Wake()
		}
	}
}

// end reports the answer to a call of w.
func (p *Pacer) end(w wait.Waker, t *pace.Permit, a pace.Answer, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pace.End(t, a, now)
	p.wakeOthersLocked(w)
}
