package runner

import (
	"context"
	"fmt"
	"time"
)

var errTimedOut = fmt.Errorf("the call has reached its timeout: %w", context.DeadlineExceeded)

// A deadline is the context for the calls of one attempt. Those that start within a millisecond share it, because its
// timer costs more than a fast function.
type deadline struct {
	ctx    context.Context
	cancel context.CancelFunc
	from   time.Time
}

// renew prepares ctx for a call that starts now.
func (d *deadline) renew(parent context.Context, o *Options) {
	if d.ctx != nil && time.Since(d.from) < min(time.Millisecond, o.Timeout/1000) {
		return
	}
	d.release()
	d.from = time.Now()
	if o.ShowsDeadline {
		d.ctx, d.cancel = context.WithDeadline(parent, d.from.Add(o.Timeout))
	} else {
		d.ctx, d.cancel = withCancelAfter(parent, o.Timeout)
	}
}

// withCancelAfter is like context.WithTimeout, but the context has no deadline, and its error is Canceled.
func withCancelAfter(parent context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	timer := time.AfterFunc(timeout, func() { cancel(errTimedOut) })
	return ctx, func() {
		timer.Stop()
		cancel(nil)
	}
}

func (d *deadline) release() {
	if d.cancel != nil {
		d.cancel()
	}
}
