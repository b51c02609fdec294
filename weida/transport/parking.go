package transport

import (
	"context"
	"sync"

	"github.com/weir-agent/weir/internal/base/event"
)

// Parking holds the receipts of one link that their owners no longer wait for, so that a drain can
// wait for them and count them. When the unsettled receipts exceed its capacity, the oldest is
// evicted and counted as outstanding. It is safe for concurrent use.
type Parking struct {
	mu             sync.Mutex
	capacity       int
	oldest, newest *Receipt // list linked through Receipt.prev and Receipt.next
	count          int
	empty          event.Event // fires when the list becomes empty
	delivered      uint64
	outstanding    uint64
}

// NewParking returns a Parking that holds up to capacity receipts. The minimum capacity is 1.
func NewParking(capacity int) *Parking { return &Parking{capacity: max(1, capacity)} }

// Park takes ownership of r. A receipt must not be parked twice.
func (p *Parking) Park(r *Receipt) {
	p.mu.Lock()
	p.pushLocked(r)
	var evicted *Receipt
	if p.count > p.capacity {
		evicted = p.oldest
	}
	p.mu.Unlock()
	// r must be in the list first, because Settle removes it as soon as it is attached to p.
	if settled, err := r.park(p); settled {
		p.settled(r, err)
	}
	if evicted != nil {
		evicted.Forget()
	}
}

// pushLocked appends r to the list.
func (p *Parking) pushLocked(r *Receipt) {
	r.prev = p.newest
	if p.newest != nil {
		p.newest.next = r
	} else {
		p.oldest = r
	}
	p.newest = r
	p.count++
}

// settled removes r from the list and counts its outcome.
func (p *Parking) settled(r *Receipt, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if r.prev != nil {
		r.prev.next = r.next
	} else {
		p.oldest = r.next
	}
	if r.next != nil {
		r.next.prev = r.prev
	} else {
		p.newest = r.prev
	}
	r.prev, r.next = nil, nil
	p.count--
	messages := uint64(max(1, r.Messages))
	if err == nil {
		p.delivered += messages
	} else {
		p.outstanding += messages
	}
	if p.count == 0 {
		p.empty.Broadcast()
	}
}

// Len returns the number of parked receipts that have not settled.
func (p *Parking) Len() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.count
}

// Totals returns the totals of Drain so far, and the number of messages whose receipts have not settled.
func (p *Parking) Totals() (delivered, outstanding, unsettled uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for r := p.oldest; r != nil; r = r.next {
		unsettled += uint64(max(1, r.Messages))
	}
	return p.delivered, p.outstanding, unsettled
}

// Drain waits for all parked receipts to settle, and evicts the rest when ctx is done. It returns
// totals since p was created: the transfers that reached the peer's transport, and those that may
// not have.
func (p *Parking) Drain(ctx context.Context) (delivered, outstanding uint64) {
	p.mu.Lock()
	var empty <-chan struct{}
	if p.count > 0 {
		empty = p.empty.Next()
	}
	p.mu.Unlock()
	if empty != nil {
		select {
		case <-empty:
		case <-ctx.Done():
			p.evictAll()
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.delivered, p.outstanding
}

// evictAll evicts all currently parked receipts.
func (p *Parking) evictAll() {
	p.mu.Lock()
	left := make([]*Receipt, 0, p.count)
	for r := p.oldest; r != nil; r = r.next {
		left = append(left, r)
	}
	p.mu.Unlock()
	for _, r := range left {
		r.Forget()
	}
}
