// Package patience gives the sinks that use a client library a timeout that counts only the time
// without progress, and tells them whether an attempt has sent anything.
package patience

import (
	"context"
	"crypto/tls"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/internal/flow"
)

// recordOverhead is more than any protocol adds to a record.
const recordOverhead = 256

// Attempt is one call to a sink's Deliver method. It is safe for concurrent use.
type Attempt struct {
	ctx     context.Context
	cancel  context.CancelCauseFunc
	timeout error // the cause of ctx after a timeout
	watch   *flow.Watch
	monitor sinks.Monitor
	sending atomic.Bool
	busy    atomic.Bool // it waits for a slot, or connects
	answers atomic.Bool // an answer has arrived since the last poll
	unshare func()

	mu     sync.Mutex
	conns  func() []net.Conn // guarded by mu, as is the rest
	links  map[flow.Link]link
	budget int64 // the bytes on each connection that count as progress
	shared bool
}

// link is the state of a connection at the last poll.
type link struct {
	first, acked int64 // acknowledged bytes when the attempt began to follow it, and at the last poll
	queued       bool
}

// Begin starts an attempt at b. The context is canceled with cause after limit without progress.
// The caller must call End.
func Begin(ctx context.Context, b sinks.Batch, limit time.Duration, cause error) (context.Context, *Attempt) {
	a := &Attempt{timeout: cause, monitor: b}
	a.ctx, a.cancel = context.WithCancelCause(ctx)
	a.watch = flow.NewWatch(b.Progress, limit, a.poll, func() { a.cancel(cause) })
	a.watch.OnSlowUpload(func() {
		if !a.busy.Load() { // the wait for a slot puts off the timeout, but moves no bytes
			a.monitor.Uploading()
		}
	})
	a.watch.Start(time.Now())
	return a.ctx, a
}

// End stops the timeout and cancels the context.
func (a *Attempt) End() {
	a.watch.Stop()
	a.cancel(nil)
	if a.unshare != nil {
		a.unshare()
	}
}

// Cancel cancels the context.
func (a *Attempt) Cancel() { a.cancel(nil) }

// Acquire takes a slot of a semaphore. The wait does not count, because the attempts that hold the
// slots have their own timeouts.
func (a *Attempt) Acquire(slots chan<- struct{}) error {
	if a.ctx.Err() != nil {
		return context.Cause(a.ctx)
	}
	a.busy.Store(true)
	defer a.busy.Store(false)
	select {
	case slots <- struct{}{}:
		a.watch.Start(time.Now())
		return nil
	case <-a.ctx.Done():
		return context.Cause(a.ctx)
	}
}

// Connect calls connect, and starts the timeout anew when that returns. The time in between does not count, because
// each attempt would otherwise end at the same host that hangs, and never reach the next. So connect must limit its
// own time for each host.
func (a *Attempt) Connect(connect func()) {
	a.busy.Store(true)
	defer a.busy.Store(false)
	connect()
	a.watch.Start(time.Now())
}

// Follow counts what the peer acknowledges on c as progress. The attempt has c to itself. c comes
// from setup.Conns, with or without TLS.
func (a *Attempt) Follow(c net.Conn) { a.FollowAll(func() []net.Conn { return []net.Conn{c} }) }

// FollowAll is like Follow for connections that come and go.
func (a *Attempt) FollowAll(conns func() []net.Conn) { a.follow(conns, math.MaxInt64, false) }

// Share is like FollowAll for connections that other attempts use too. pending is their common count
// of bytes in flight. Only as many bytes count as b and the batches ahead of it have, so that later
// batches cannot keep an attempt alive whose answer is lost.
func (a *Attempt) Share(conns func() []net.Conn, pending *atomic.Int64, b sinks.Batch) {
	var size int64
	for i := range b.Records {
		size += int64(len(b.Records[i].Payload)) + recordOverhead
	}
	a.unshare = func() { pending.Add(-size) }
	a.follow(conns, pending.Add(size), true)
}

func (a *Attempt) follow(conns func() []net.Conn, budget int64, shared bool) {
	links := map[flow.Link]link{}
	for _, l := range linksOf(conns()) {
		written, queued, _ := l.Counts()
		links[l] = link{first: written - queued, acked: written - queued}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.conns, a.links, a.budget, a.shared = conns, links, budget, shared
}

func linksOf(conns []net.Conn) (all []flow.Link) {
	for _, c := range conns {
		if t, ok := c.(*tls.Conn); ok {
			c = t.NetConn()
		}
		if l, ok := c.(flow.Link); ok {
			all = append(all, l)
		}
	}
	return all
}

// Answered counts the answer to one record as progress.
func (a *Attempt) Answered() { a.answers.Store(true) }

// Sending notes that records may reach the server from here on.
func (a *Attempt) Sending() { a.sending.Store(true) }

// Mark returns o, with Unsent set if it is a failure from before Sending, and with TimedOut.
func (a *Attempt) Mark(o sinks.Outcome) sinks.Outcome {
	o.Unsent = !a.sending.Load() && (o.Verdict == sinks.Retry || o.Verdict == sinks.Hold)
	o.TimedOut = o.Verdict == sinks.Retry && a.TimedOut()
	return o
}

// TimedOut reports whether the timeout has ended the attempt.
func (a *Attempt) TimedOut() bool { return context.Cause(a.ctx) == a.timeout }

// MarkTimeouts sets TimedOut in the outcomes that the timeout has caused, and returns out.
func (a *Attempt) MarkTimeouts(out []sinks.Outcome) []sinks.Outcome {
	if a.TimedOut() {
		for i := range out {
			out[i].TimedOut = out[i].Verdict == sinks.Retry && out[i].Status == 0
		}
	}
	return out
}

// Cause replaces the error of an interrupted client, whose text varies, with the reason.
func (a *Attempt) Cause(err error) error {
	if err != nil && a.ctx.Err() != nil {
		return context.Cause(a.ctx)
	}
	return err
}

// poll is the function of the flow.Watch.
func (a *Attempt) poll() (moved, sent bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.busy.Load() {
		return true, false
	}
	if a.conns == nil {
		return false, false
	}
	moved, sent = a.answers.Swap(false), true
	for _, l := range linksOf(a.conns()) {
		written, queued, _ := l.Counts()
		was, acked := a.links[l], written-queued
		a.monitor.Sent(l, acked)
		a.links[l] = link{was.first, acked, queued > 0}
		if was.acked-was.first >= a.budget {
			continue
		}
		// If a shared connection has no queue, this attempt's bytes have left, and these are another's.
		moved = moved || acked > was.acked && (!a.shared || was.queued || queued > 0)
		sent = sent && queued == 0
	}
	return moved, sent
}
