package session

import (
	"sync"
	"sync/atomic"
	"time"
)

// This file divides a fixed amount of memory among links (docs/weida/protocol.md, "Memory").
//
// A link pays for what it holds, not for what its limits would allow, so a few links can use much
// and many links little. Bytes that a peer has sent cannot be refused after the fact, so the total is
// kept by closing links. It pays for its peer's open streams, headers, unread payload and filters, and in
// a broker for the messages that are not yet stored.

const (
	// minAllowance is what Allowance grants however full the budget is.
	minAllowance = 256 << 10
	// linkCost is what a link takes while it holds nothing. The links leave at least a third of the budget.
	linkCost = 64 << 10
	// stalledLag is the lag at which a link loses its bodies to another link's. A body of 16 MiB that
	// arrives at 8 kB/s stays below it.
	stalledLag = 4096
)

// budget is the memory of all links. It is safe for concurrent use.
type budget struct {
	size         int64
	limit        atomic.Int64 // what the links' fixed cost leaves of size
	start        time.Time
	used, bodies atomic.Int64 // sums over the open accounts
	closing      atomic.Int64 // what evicted links held, until their accounts are closed
	reclaiming   atomic.Bool  // a call of Charge is evicting links

	mu       sync.Mutex // taken before any account.mu
	accounts map[*account]struct{}
}

// newBudget returns a budget of limit bytes, or nil, which has no limit, if limit is 0.
func newBudget(limit int) *budget {
	if limit == 0 {
		return nil
	}
	return &budget{size: int64(limit), start: time.Now(), accounts: map[*account]struct{}{}}
}

// resizeLocked follows a change of the number of links.
func (b *budget) resizeLocked() { b.limit.Store(max(b.size-int64(len(b.accounts))*linkCost, b.size/3)) }

// maxBodies returns the part of a budget of limit bytes that bodies may take. The rest lets them arrive.
func maxBodies(limit int) int { return limit / 3 * 2 }

// account is one link's part of a budget. A nil account allows everything.
type account struct {
	budget  *budget
	evict   func()
	evicted int64 // its part of budget.closing; guarded by budget.mu

	mu           sync.Mutex
	closed       bool
	held, bodies int64    // held includes bodies
	second       int64    // since budget.start
	progress     [2]int64 // bytes in that second and in the one before
}

// Open adds a link. evict must close it without blocking. It is called at most once.
func (b *budget) Open(evict func()) *account {
	if b == nil {
		return nil
	}
	a := &account{budget: b, evict: evict}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.accounts[a] = struct{}{}
	b.resizeLocked()
	return a
}

// Close gives back all that the link holds. Later calls on a have no effect.
func (a *account) Close() {
	if a == nil {
		return
	}
	a.budget.mu.Lock()
	defer a.budget.mu.Unlock()
	a.budget.removeLocked(a)
	a.budget.closing.Add(-a.evicted)
	a.evicted = 0
}

// evictLocked closes a's link. Its memory stops counting at once, so that no other link is evicted for it.
func (b *budget) evictLocked(a *account) {
	a.evicted = b.removeLocked(a)
	b.closing.Add(a.evicted)
	a.evict()
}

// Overdrawn reports whether evicted links have yet to free much of their memory. On a busy machine the other
// links can fill the budget again many times before that, unless they wait.
func (a *account) Overdrawn() bool {
	return a != nil && a.budget.closing.Load() > a.budget.limit.Load()/8
}

// removeLocked closes an account, and returns what it held.
func (b *budget) removeLocked(a *account) (held int64) {
	delete(b.accounts, a)
	b.resizeLocked()
	a.mu.Lock()
	defer a.mu.Unlock()
	b.used.Add(-a.held)
	b.bodies.Add(-a.bodies)
	held = a.held
	a.closed, a.held, a.bodies = true, 0, 0
	return held
}

func (a *account) add(held, bodies int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.closed {
		a.held += held
		a.bodies += bodies
		a.budget.used.Add(held)
		a.budget.bodies.Add(bodies)
	}
}

// Charge records that the link holds n more bytes, or fewer if n is negative. While the total exceeds
// the limit, it evicts links, possibly this one. It does not wait for another call that is doing so: the
// caller may be the goroutine that closes an evicted link, whose memory is not free until then.
func (a *account) Charge(n int) {
	if a == nil || n == 0 {
		return
	}
	a.add(int64(n), 0)
	for b := a.budget; n > 0 && b.used.Load() > b.limit.Load() && b.reclaiming.CompareAndSwap(false, true); {
		b.mu.Lock()
		b.reclaimLocked()
		b.mu.Unlock()
		b.reclaiming.Store(false)
	}
}

func (b *budget) reclaimLocked() {
	for b.used.Load() > b.limit.Load() {
		worst, _ := b.worstLocked(func(a *account) int64 { return a.held })
		if worst == nil { // memory was released meanwhile
			return
		}
		b.evictLocked(worst)
	}
}

// Hold asks for n bytes for a body, and reports whether it got them. If bodies have all they may, it
// takes them from a stalled link, or from any link for one that is within its share.
func (a *account) Hold(n int) bool {
	if a == nil {
		return true
	}
	b := a.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	a.mu.Lock()
	closed, modest := a.closed, a.bodies+int64(n) <= b.shareLocked()
	a.mu.Unlock()
	room := min(int64(maxBodies(int(b.size))), b.limit.Load()/4*3) - int64(n)
	if closed || room < 0 {
		return false
	}
	for b.bodies.Load() > room {
		worst, lag := b.worstLocked(func(a *account) int64 { return a.bodies })
		if worst == nil || worst == a || lag < stalledLag && !modest {
			return false
		}
		b.evictLocked(worst)
	}
	a.add(int64(n), int64(n))
	b.reclaimLocked()
	return true
}

// Release gives back n bytes from Hold.
func (a *account) Release(n int) {
	if a != nil {
		a.add(-int64(n), -int64(n))
	}
}

// shareLocked returns the amount up to which a link is never evicted. It is half of an equal share, so
// some link exceeds it whenever the budget, or its part for bodies, is used up.
func (b *budget) shareLocked() int64 { return b.limit.Load() / int64(2*max(1, len(b.accounts))) }

// worstLocked returns, among the links whose amount exceeds their share, the one with the highest lag:
// the ratio of that amount to its recent progress. So a busy link outlasts a smaller one that is stalled.
func (b *budget) worstLocked(amount func(*account) int64) (worst *account, lag float64) {
	share, now := b.shareLocked(), b.now()
	for a := range b.accounts {
		a.mu.Lock()
		a.advanceLocked(now)
		n, progress := amount(a), a.progress[0]+a.progress[1]
		a.mu.Unlock()
		if l := float64(n) / float64(progress+1); n > share && l > lag {
			worst, lag = a, l
		}
	}
	return worst, lag
}

func (b *budget) now() int64 { return int64(time.Since(b.start) / time.Second) }

func (a *account) advanceLocked(now int64) {
	switch {
	case now <= a.second:
		return
	case now == a.second+1:
		a.progress = [2]int64{0, a.progress[0]}
	default:
		a.progress = [2]int64{}
	}
	a.second = now
}

// Progress records that n bytes from the link were put to use.
func (a *account) Progress(n int) {
	if a == nil || n == 0 {
		return
	}
	now := a.budget.now()
	a.mu.Lock()
	defer a.mu.Unlock()
	a.advanceLocked(now)
	a.progress[0] += int64(n)
}

// Allowance returns how much one kind of the link's streams may hold before further ones must wait. It
// shrinks as the budget fills. a must not be nil.
func (a *account) Allowance() int64 {
	return max(minAllowance, (a.budget.limit.Load()-a.budget.used.Load())/8)
}
