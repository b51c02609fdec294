package drain

import (
	"context"
	"sync"
	"time"
)

// lingering says which batches may wait for more records. It is safe for concurrent use.
type lingering struct {
	mu      sync.Mutex
	forGood bool
	endedAt time.Time
	ctx     context.Context // done at the next end
	cancel  context.CancelFunc
}

func newLingering() *lingering {
	l := new(lingering)
	l.ctx, l.cancel = context.WithCancel(context.Background())
	return l
}

// end ends the wait of the records that have been appended so far, or of all that ever will be.
func (l *lingering) end(forGood bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.forGood = l.forGood || forGood
	l.endedAt = time.Now()
	l.cancel()
	l.ctx, l.cancel = context.WithCancel(context.Background())
}

// onEnd has f called when a record that was appended at that time must wait no longer, unless stop is
// called first.
func (l *lingering) onEnd(appended time.Time, f func()) (stop func() bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.forGood || !appended.After(l.endedAt) {
		f()
		return func() bool { return false }
	}
	return context.AfterFunc(l.ctx, f)
}
