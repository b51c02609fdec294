package runner

import (
	"context"
	"time"
)

// A deadline is the context for the calls of one attempt. Those that start within a millisecond share it, because its
// timer costs more than a fast function.
type deadline struct {
	ctx    context.Context
	cancel context.CancelFunc
	from   time.Time
}

// renew prepares ctx for a call that starts now.
func (d *deadline) renew(parent context.Context, timeout time.Duration) {
	if d.ctx != nil && time.Since(d.from) < min(time.Millisecond, timeout/1000) {
		return
	}
	d.release()
	d.from = time.Now()
	d.ctx, d.cancel = context.WithDeadline(parent, d.from.Add(timeout))
}

func (d *deadline) release() {
	if d.cancel != nil {
		d.cancel()
	}
}
