package event

import (
	"context"
	"sync"
)

// Pending counts operations in progress. The zero value is ready to use.
type Pending struct {
	mu   sync.Mutex
	n    int
	none chan struct{} // closed when n reaches 0; nil if there are no waiters
}

// Add adds n, which may be negative, to the count.
func (p *Pending) Add(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.n += n; p.n == 0 && p.none != nil {
		close(p.none)
		p.none = nil
	}
}

// Count returns the current count.
func (p *Pending) Count() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.n
}

// Wait blocks until the count is zero or ctx is done.
func (p *Pending) Wait(ctx context.Context) {
	p.mu.Lock()
	if p.n == 0 {
		p.mu.Unlock()
		return
	}
	if p.none == nil {
		p.none = make(chan struct{})
	}
	none := p.none
	p.mu.Unlock()
	select {
	case <-none:
	case <-ctx.Done():
	}
}
