package source

import (
	"context"
	"sync"
	"time"
)

// Flush ends the wait of partial batches for more records. It is safe for concurrent use.
type Flush struct {
	mu      sync.Mutex
	forGood bool
	endedAt time.Time
	ctx     context.Context // done at the next end
	cancel  context.CancelFunc
}

// NewFlush returns a Flush that lets every batch wait.
func NewFlush() *Flush {
	f := new(Flush)
	f.ctx, f.cancel = context.WithCancel(context.Background())
	return f
}

// End ends the wait of the records that have been appended so far, or of all that ever will be.
func (f *Flush) End(forGood bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.forGood = f.forGood || forGood
	f.endedAt = time.Now()
	f.cancel()
	f.ctx, f.cancel = context.WithCancel(context.Background())
}

// onEnd has due called when a record that was appended at that time must wait no longer, unless stop is
// called first.
func (f *Flush) onEnd(appended time.Time, due func()) (stop func() bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.forGood || !appended.After(f.endedAt) {
		due()
		return func() bool { return false }
	}
	return context.AfterFunc(f.ctx, due)
}
