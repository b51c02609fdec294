package drain

import (
	"context"
	"time"

	"github.com/weir-agent/weir/drain/internal/pace"
)

// A call can need more requests than the drain knows of, as when the sink renews a token or splits a body.
// The methods in this file put those requests under the drain's limits. They implement httpclient.Gate, and
// run on the sink's goroutines.

// AwaitRequest blocks until Options.RequestRateLimit allows the call's next request, or until ctx is done.
func (c *call) AwaitRequest(ctx context.Context) error {
	if c.loop.opts.RequestRateLimit == 0 {
		return nil
	}
	if first := !c.requested.Swap(true); first { // the permit has paid for it
		return nil
	}
	var at time.Time
	c.loop.drain.pacer.with(func(p *pace.Pace) { at = p.ReserveRequest(time.Now()) })
	if wait := time.Until(at); wait > 0 {
		c.moved.Store(int64(at.Sub(c.Started))) // the wait does not count toward the timeout
		sleep(ctx, wait)
	}
	return context.Cause(ctx)
}

// AllowRetry reports whether the sink may repeat a failed request by itself.
func (c *call) AllowRetry() (allowed bool) {
	c.loop.drain.pacer.with(func(p *pace.Pace) { allowed = p.AllowRetryWithin(c.Permit) })
	return allowed
}
