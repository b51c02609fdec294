package engine

import (
	"sync/atomic"
	"time"
)

// patience decides how long delivery waits for records that cannot be read. It takes no lock, because the WAL asks it
// with its own lock held.
type patience struct {
	timeout time.Duration // wab.Options.ReadTimeout
	// strictSinks counts the sinks with NeverOvertake, and one more until all sinks are open.
	strictSinks atomic.Int32
	gaveUp      atomic.Pointer[time.Time] // the last call of SkipUnreadable
}

// isOver reports whether a sink goes on without the records that have been unreadable since that time.
func (p *patience) isOver(since time.Time, neverOvertakes bool) bool {
	if at := p.gaveUp.Load(); at != nil && !at.Before(since) {
		return true
	}
	return !neverOvertakes && time.Since(since) >= p.timeout
}

// maySkip is wab.Options.MaySkip. The WAL skips a segment for all sinks or for none.
func (p *patience) maySkip(since time.Time) bool { return p.isOver(since, p.strictSinks.Load() > 0) }

// noteChange follows a sink's NeverOvertake.
func (p *patience) noteChange(was, is bool) {
	switch {
	case is && !was:
		p.strictSinks.Add(1)
	case was && !is:
		p.strictSinks.Add(-1)
	}
}

// SkipUnreadable ends the wait of all sinks for the records that cannot be read at present. It deletes nothing.
func (e *Engine) SkipUnreadable() { e.patience.gaveUp.Store(new(time.Now())) }
