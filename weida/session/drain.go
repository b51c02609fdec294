package session

import (
	"context"
	"time"

	"github.com/weir-agent/weir/weida/sendqueue"
	"github.com/weir-agent/weir/weida/transport"
	"github.com/weir-agent/weir/weida/wire"
)

// Drained counts transport receipts over the whole lifetime of the links that were live at the
// drain. It is a local view and does not show what the peers' applications have processed.
type Drained struct {
	// Delivered is the number of successful receipts that the application did not wait for.
	Delivered uint64
	// Outstanding is the number that did not: they timed out, were refused, or were evicted for
	// lack of space. It includes messages that were still queued at the deadline.
	Outstanding uint64
}

// whileUp returns a child of ctx that is also canceled when the link closes.
func (c *Conn) whileUp(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		select {
		case <-c.Link.Done():
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// drain waits until the link's in-flight work completes, the link closes or ctx is done.
func (c *Conn) drain(ctx context.Context) (delivered, outstanding uint64) {
	linkCtx, cancel := c.whileUp(ctx)
	defer cancel()
	unsent := 0
	for _, q := range c.sendQueues() {
		if q.WaitFlushed(linkCtx) != nil {
			unsent += q.Unsent()
		}
	}
	c.inProgress.Wait(linkCtx)
	c.reports.Wait(linkCtx)
	delivered, outstanding = c.Parking.Drain(ctx)
	if l, ok := c.Link.(transport.Lingering); ok {
		l.Linger(ctx)
	}
	return delivered, outstanding + uint64(unsent)
}

// sendQueues returns the link's own send queue and those of its subscriptions.
func (c *Conn) sendQueues() []*sendqueue.Queue {
	c.ns.subs.mu.RLock()
	defer c.ns.subs.mu.RUnlock()
	queues := []*sendqueue.Queue{c.Queue}
	for _, m := range c.members {
		queues = append(queues, m.Queue)
	}
	return queues
}

const (
	// leavingGrace is the minimum time a link stays open after its work completes, extended to two
	// round trips if that is longer. Streams the peer has just sent are then refused rather than
	// lost, and the peer can read the last data, which closing the link would discard.
	leavingGrace = 100 * time.Millisecond
	// readTimeout is how much longer the link stays open, at most, for the peer to read replies.
	readTimeout = time.Second
)

// sendLeaving opens a one-way stream and resets it with SHUTDOWN before the first byte
// (docs/weida-protocol.md, "Leaving"). A listener sends this to announce its shutdown; the dialling
// side sends it once it has read all replies.
func (c *Conn) sendLeaving(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, leavingGrace)
	defer cancel()
	if c.Negotiated(ctx) != nil || !c.peerSupports(wire.CapabilityLeaving) {
		return
	}
	if s, err := c.Link.OpenUni(ctx); err == nil {
		s.Reset(transport.CodeShutdown)
	}
}

// linger gives the dialling side time to read replies and fail over.
func (c *Conn) linger(ctx context.Context) {
	if c.Link.Info().Dialled {
		return
	}
	timer := time.NewTimer(max(leavingGrace, 2*c.RTT()))
	defer timer.Stop()
	var read <-chan struct{} // nil until the grace period is over
	for range 2 {
		select {
		case <-timer.C:
			read = c.Leaving
			timer.Reset(readTimeout)
		case <-read:
			return
		case <-c.Link.Done():
			return
		case <-ctx.Done():
			return
		}
	}
}

// handleLeaving handles the peer's sendLeaving. The dialling side stops sending new requests on the
// link, and echoes the signal once it has read all outstanding replies.
func (c *Conn) handleLeaving() {
	c.leaveOnce.Do(func() {
		close(c.Leaving)
		if c.Link.Info().Dialled {
			c.Host.Spawn(func() {
				ctx, cancel := c.whileUp(context.Background())
				defer cancel()
				c.pendingReplies.Wait(ctx)
				c.sendLeaving(ctx)
			})
		}
	})
}

// IsLeaving reports whether the peer has announced its shutdown.
func (c *Conn) IsLeaving() bool {
	select {
	case <-c.Leaving:
		return true
	default:
		return false
	}
}
