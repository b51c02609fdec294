package session

import (
	"context"
	"math"
	"time"

	"github.com/weir-agent/weir/weida/internal/sendqueue"
	"github.com/weir-agent/weir/weida/transport"
	"github.com/weir-agent/weir/weida/wire"
)

// Drained counts messages over the whole lifetime of the links that were live at the drain. It does not
// show what the peers' applications have done with those that they read.
type Drained struct {
	// Delivered is the number of sent messages that arrived and are not outstanding. It leaves out those
	// whose receipt the application kept for itself.
	Delivered uint64
	// Outstanding is the number of messages that may be lost. Outgoing ones were refused, were still queued
	// or unread at the deadline, or were left behind by an endpoint's Close. Incoming ones were not read or
	// answered in time.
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
func (c *Conn) drain(ctx context.Context) Drained {
	ctx, cancel := c.whileUp(ctx)
	defer cancel()
	queues := c.sendQueues() // the end of the link forgets them
	_, failedBefore, _ := c.Parking.Totals()
	c.unreadMessages() // before the notice of leaving adds an unread stream
	if c.Link.Info().Dialled {
		c.Host.Flushing.Wait(ctx)
	} else if c.sendLeaving(ctx) {
		// The peer stops by itself. What it sends until then gets a receipt, so it would miss a refusal.
		c.receiveUntil.Store(math.MaxInt64)
	}
	for ctx.Err() == nil {
		arrived := c.arrived.Load()
		c.awaitWork(ctx, queues)
		c.linger(ctx)
		if c.arrived.Load() == arrived {
			break
		}
	}
	d := c.tally(queues, failedBefore)
	d.Outstanding += uint64(c.inProgress.Count())
	return d
}

// awaitWork waits until both sides have read what has been sent so far.
func (c *Conn) awaitWork(ctx context.Context, queues []*sendqueue.Queue) {
	c.awaitSent(ctx, queues)
	c.Host.waiting.Wait(ctx)
	c.inProgress.Wait(ctx)
	c.reports.Wait(ctx)
	c.Parking.Drain(ctx)
	if c.Consumes.Load() {
		c.stopConsuming(ctx)
	} else if l, ok := c.Link.(transport.Lingering); ok {
		l.Linger(ctx)
	}
}

// awaitSent waits until the one-way messages are written and the peer has read them.
func (c *Conn) awaitSent(ctx context.Context, queues []*sendqueue.Queue) {
	pollUntil(ctx, func() bool {
		for _, q := range queues {
			if waiting, _ := q.Undelivered(); waiting > 0 {
				return false
			}
		}
		return c.unreadMessages() == 0
	})
}

// tally counts the link's outgoing messages. failedBefore is how many receipts had failed before the link
// began to close. Those that fail later belong to unread messages.
func (c *Conn) tally(queues []*sendqueue.Queue, failedBefore uint64) (d Drained) {
	for _, q := range queues { // first, so that a message that moves on meanwhile is not missed
		waiting, dropped := q.Undelivered()
		d.Outstanding += uint64(waiting + dropped)
	}
	unread := uint64(c.unreadMessages())
	arrived, failed, unsettled := c.Parking.Totals()
	notArrived := failed - failedBefore + unsettled
	arrivedUnread := unread - min(unread, notArrived)
	d.Delivered = arrived - min(arrived, arrivedUnread)
	d.Outstanding += failed + unsettled + arrivedUnread
	return d
}

// Flush prepares a link for Close. It waits until the peer has read what was sent or ctx is done,
// and leaves the number of the other messages for a later drain to report.
func (c *Conn) Flush(ctx context.Context) {
	ctx, cancel := c.whileUp(ctx)
	defer cancel()
	if c.Consumes.Load() {
		c.stopConsuming(ctx)
		return
	}
	c.awaitSent(ctx, []*sendqueue.Queue{c.Queue})
	waiting, dropped := c.Queue.Undelivered()
	c.Host.Undelivered.Add(int64(waiting + dropped + c.unreadMessages()))
}

// stopConsuming waits until the queue has read the reports, and notes whether they cover every delivery that
// the application took.
func (c *Conn) stopConsuming(ctx context.Context) {
	c.leftIdle.Store(c.reports.Finished() >= c.taken.Load())
	c.reports.Wait(ctx)
	pollUntil(ctx, func() bool {
		unread, known := c.unreadReports()
		if l, ok := c.Link.(transport.Lingering); ok && !known {
			l.Linger(ctx)
		}
		return unread == 0
	})
}

// Close closes the link with code. A consumer that works on no delivery says so with CANCELED instead
// (docs/weida/protocol.md, "Attempts").
func (c *Conn) Close(code uint64, text string) {
	if c.leftIdle.Load() || c.Consumes.Load() && c.taken.Load() == 0 {
		code = transport.CodeCanceled
	}
	c.Link.Close(code, text)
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
// (docs/weida/protocol.md, "Leaving"). A listener sends this to announce its shutdown; the dialling
// side sends it once it has read all replies. It reports whether the signal was sent.
func (c *Conn) sendLeaving(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, leavingGrace)
	defer cancel()
	if c.Negotiated(ctx) != nil || !c.peerSupports(wire.CapabilityLeaving) {
		return false
	}
	s, err := c.Link.OpenUni(ctx)
	if err == nil {
		s.Reset(transport.CodeShutdown)
	}
	return err == nil
}

func (c *Conn) grace() time.Duration { return max(leavingGrace, 2*c.RTT()) }

// linger waits for messages that are on their way, and gives the dialling side time to read replies and
// fail over.
func (c *Conn) linger(ctx context.Context) {
	if c.Link.Info().Dialled {
		receives := !c.ns.empty() && !c.Consumes.Load()
		pollUntil(ctx, func() bool { return !receives || time.Now().UnixNano() >= c.receiveUntil.Load() })
		return
	}
	timer := time.NewTimer(c.grace())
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
				_ = c.Queue.WaitFlushed(ctx) // it fails only if the link has ended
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
