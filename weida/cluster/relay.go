//go:build cluster

package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/internal/base/event"
	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/linkgroup"
	"github.com/weir-agent/weir/weida/transport"
	"github.com/weir-agent/weir/weida/wire"
)

// maxSubscriptions limits the subscriptions per queue and node.
const maxSubscriptions = 4096

// subscriber identifies a subscription of a consumer connected to this node.
type subscriber struct {
	consumer *weida.Consumer
	filter   string
}

// consumers holds a proxy's subscriptions. Only the proxy.serve goroutine uses it.
type consumers map[subscriber]*relay

// relay forwards the deliveries of one subscription, following the queue from owner to owner.
type relay struct {
	proxy *proxy
	subscriber
	cancel context.CancelFunc // nil until subscribed; a grant may arrive first

	mu        sync.Mutex
	limit     uint64 // credit: total deliveries allowed
	delivered uint64 // credit used
	received  uint64 // deliveries from the current owner, including failed ones
	changed   event.Signal
}

// handleSubscription starts, updates or stops relays according to a subscription event.
func (e *proxy) handleSubscription(ctx context.Context, ev *weida.SubscriptionEvent) {
	key := subscriber{ev.Consumer, ev.Filter}
	switch ev.Kind {
	case weida.Subscribed, weida.Granted:
		r := e.consumers[key]
		if r == nil {
			if len(e.consumers) >= maxSubscriptions {
				e.node.opts.Log.Warn("subscription refused: too many subscriptions", "queue", e.path)
				ev.Consumer.Refuse("the queue has too many subscriptions")
				return
			}
			r = &relay{proxy: e, subscriber: key}
			e.consumers[key] = r
		}
		if ev.Kind == weida.Granted {
			r.grant(ev.Limit)
			return
		}
		if r.cancel == nil {
			ctx, r.cancel = context.WithCancel(ctx)
			e.node.work.Go(func() { r.run(ctx) })
		}
	case weida.Unsubscribed:
		e.drop(func(s subscriber) bool { return s == key })
	case weida.ConsumerGone:
		e.drop(func(s subscriber) bool { return s.consumer == ev.Consumer })
	}
}

func (e *proxy) drop(match func(subscriber) bool) {
	for key, r := range e.consumers {
		if match(key) {
			if r.cancel != nil {
				r.cancel()
			}
			delete(e.consumers, key)
		}
	}
}

func (r *relay) grant(limit uint64) {
	r.mu.Lock()
	r.limit = max(r.limit, limit)
	r.mu.Unlock()
	r.changed.Broadcast()
}

// rightsRounds is how many control intervals a consumer waits for permission before it is refused.
// Permission that was just granted may not have reached this node yet.
const rightsRounds = 3

// awaitAuthorized reports whether the consumer may consume, and refuses it if not. It also returns
// false if ctx is canceled.
func (r *relay) awaitAuthorized(ctx context.Context) bool {
	for round := 0; ; round++ {
		if _, consume := r.proxy.rights(); consume(r.consumer.Peer()) {
			return ctx.Err() == nil
		}
		if round == rightsRounds {
			r.proxy.node.opts.Log.Warn("a peer may not consume", "queue", r.proxy.path, "peer",
				r.consumer.Peer().String())
			r.consumer.Refuse("this key or user may not consume from the queue: add it with weida queue set --consume")
			return false
		}
		select {
		case <-time.After(controlInterval):
		case <-ctx.Done():
			return false
		}
	}
}

// awaitQueue handles a subscription to a path that this node does not serve. A queue that was just created
// may not have reached it yet.
func (n *Node) awaitQueue(path string, c *weida.Consumer) {
	if _, waiting := n.unknown.LoadOrStore(c.Done(), true); waiting { // a link must not collect timers
		return
	}
	time.AfterFunc(rightsRounds*controlInterval, func() {
		n.unknown.Delete(c.Done())
		n.refuseIfUnknown(path, c)
	})
}

func (n *Node) refuseIfUnknown(path string, c *weida.Consumer) {
	if n.queue(path) == nil && !n.opts.WaitForQueues {
		c.Refuse(fmt.Sprintf("there is no queue %q", path))
	}
}

// run subscribes to each successive owner until ctx is canceled. Any change to the queue ends the
// session, so permissions are checked again.
func (r *relay) run(ctx context.Context) {
	for r.awaitAuthorized(ctx) {
		route, err := r.awaitOwner(ctx)
		if err != nil {
			return
		}
		err = r.session(ctx, route)
		route.done()
		if r.gone() {
			return
		}
		if ctx.Err() == nil {
			r.proxy.node.opts.Log.Debug("resubscribing", "queue", r.proxy.path, "error", err)
		}
		select {
		case <-time.After(retryDelay):
		case <-ctx.Done():
		}
	}
}

// strandedAfter is how long a consumer that can fail over waits for this node to reach an owner.
const strandedAfter = 3 * time.Second

// failsOver reports whether the consumer uses one node at a time, and tries the next when its link is closed.
func (r *relay) failsOver() bool { return r.consumer.Group() != 0 }

// awaitOwner is like proxy.owner, but sends the consumer to another node if this one may be cut off.
func (r *relay) awaitOwner(ctx context.Context) (*route, error) {
	if !r.failsOver() {
		return r.proxy.owner(ctx)
	}
	waiting, cancel := context.WithTimeout(ctx, strandedAfter)
	defer cancel()
	route, err := r.proxy.owner(waiting)
	if err != nil && ctx.Err() == nil {
		r.consumer.Disconnect("this node cannot reach an owner of the queue")
	}
	return route, err
}

// asConsumer returns the context for dialling the owner. By its group code, the owner recognizes the subscription
// when the consumer fails over to another node. Each filter has its own link, and so needs its own code.
func (r *relay) asConsumer(ctx context.Context) context.Context {
	if !r.failsOver() {
		return ctx
	}
	code := linkgroup.CodeOf(fmt.Sprintf("%d %s", r.consumer.Group(), r.filter))
	return linkgroup.With(ctx, linkgroup.NewConsumer(code))
}

// session forwards the deliveries from one owner. Those still unsettled when it ends are requeued, and withdrawn
// from the consumer.
func (r *relay) session(consuming context.Context, to *route) error {
	// The link outlives the consumer, so that the consumer's last reports reach the owner.
	link, unlink := context.WithCancel(context.WithoutCancel(consuming))
	defer unlink()
	defer context.AfterFunc(to.termCtx, unlink)()
	ctx, cancel := context.WithCancel(consuming)
	defer cancel()
	defer context.AfterFunc(link, cancel)()
	n := r.proxy.node
	runtime := n.runtime
	if r.consumer.Has(uplink.TakesDeliveries) {
		runtime = n.forHubs
	}
	s := runtime.Subscriber(n.clientTLS())
	defer func() { _ = s.Close() }() // it sends the last reports, and always returns nil
	if err := s.Subscribe(r.filter); err != nil {
		return err
	}
	events := s.Events()
	dial, stop := context.WithTimeout(ctx, dialTimeout)
	err := s.Connect(r.asConsumer(dial), to.url)
	stop()
	if err != nil {
		return err
	}
	w := &reports{}
	var lost atomic.Bool // the link has ended by itself
	var stopWatching context.CancelFunc
	w.ctx, stopWatching = context.WithCancel(link)
	defer stopWatching()
	defer func() {
		if !r.gone() { // otherwise the watchers return on their own
			stopWatching()
		}
		w.watching.Wait()
		if r.consumer.Interrupted() && runtime != n.forHubs { // a hub only stores, so no message has killed it
			w.returnBegun(r.consumer)
		}
		if consuming.Err() != nil {
			return
		}
		// Only the end of its link makes a consumer discard prefetched messages. After a lost link, it may also
		// have failed over already, and subscribing again would replace its new subscription.
		if w.oldest.id != 0 || lost.Load() && r.failsOver() {
			r.consumer.Disconnect("the queue has restarted or moved, and delivers unsettled messages again")
		}
	}()
	r.mu.Lock()
	r.received = 0
	r.mu.Unlock()
	n.work.Go(func() {
		defer unlink()
		untilLost(link, events)
		lost.Store(link.Err() == nil)
	})
	n.work.Go(func() {
		if r.forwardCredit(ctx, s) != nil {
			cancel()
		}
	})
	for {
		t, err := s.Recv(ctx)
		if err != nil {
			return err
		}
		messages := messagesIn(t.Meta())
		r.mu.Lock()
		r.received += messages
		r.delivered += messages
		r.mu.Unlock()
		err = r.deliver(ctx, w, t)
		if errors.Is(err, weida.ErrClosed) {
			r.consumer.Disconnect("this node is stopping")
			return err
		}
		if err != nil && !errors.Is(err, weida.ErrRejected) {
			// As on the owner, a refused delivery counts against the credit, but a failed one does not.
			r.mu.Lock()
			r.delivered -= messages
			r.mu.Unlock()
			r.changed.Broadcast()
		}
	}
}

// messagesIn returns the credit that a delivery takes.
func messagesIn(meta *weida.IncomingMeta) uint64 {
	text, isBatch := meta.Extension(uplink.BatchExtension)
	if !isBatch {
		return 1
	}
	header, _ := uplink.ParseHeader(text) // the owner has made it
	return uint64(header.Records)
}

// untilLost blocks until a link is lost or ctx is canceled.
func untilLost(ctx context.Context, events *weida.Events) {
	for {
		event, err := events.Next(ctx)
		if err != nil {
			return
		}
		if _, lost := event.(weida.Lost); lost {
			return
		}
	}
}

// forwardCredit forwards the consumer's credit and silence to an owner until ctx is canceled.
func (r *relay) forwardCredit(ctx context.Context, s *weida.Subscriber) error {
	for wasSilent := false; ; {
		silent, silenceChanged := r.consumer.Silent()
		if silent != wasSilent {
			if err := r.forwardSilence(s, silent); err != nil {
				return err
			}
			wasSilent = silent
		}
		changed := r.changed.Next()
		r.mu.Lock()
		limit := min(r.received+r.limit-min(r.limit, r.delivered), wire.MaxVarint)
		r.mu.Unlock()
		if limit > 0 {
			if err := s.Grant(r.filter, limit); err != nil {
				return err
			}
		}
		select {
		case <-changed:
		case <-silenceChanged:
		case <-ctx.Done():
			return nil
		}
	}
}

// forwardSilence tells the owner to stop or resume new deliveries. Credit cannot do that, because it only grows.
func (r *relay) forwardSilence(s *weida.Subscriber, silent bool) error {
	if !silent {
		s.Unsubscribe(uplink.SilentFilter)
		return nil
	}
	err := s.Subscribe(uplink.SilentFilter)
	r.proxy.node.opts.Log.Info("a consumer is not responding, and gets no new messages", "queue", r.proxy.path,
		"peer", r.consumer.Peer().String())
	return err
}

// deliver forwards a message, and starts a goroutine that relays the consumer's report to the owner
// unless w.ctx is canceled first.
func (r *relay) deliver(ctx context.Context, w *reports, in *weida.IncomingTransfer) (err error) {
	reporter := in.Reporter()
	defer func() {
		// If the session is ending, the owner requeues the message without counting an attempt.
		if stop, ok := errors.AsType[*transport.StopError](err); ok && stop.Code == transport.CodeShutdown {
			return
		}
		if errors.Is(err, weida.ErrClosed) || errors.Is(err, weida.ErrConnectionLost) {
			return
		}
		if errors.Is(err, weida.ErrRejected) || err != nil && ctx.Err() == nil && !r.gone() {
			_ = in.Close() // it always returns nil
			if reporter != nil {
				reporter.Finish()
			}
		}
	}()
	meta := in.Meta()
	header := weida.Meta{
		ContentType: meta.ContentType, ContentLen: meta.ContentLen.Value, Topic: meta.Topic.Value, Trace: meta.Trace,
		Report: weida.ReportOrder{
			Levels: []weida.Level{weida.LevelProcessed},
		}, DeliveryAttempt: meta.DeliveryAttempt,
	}
	header.Extensions = meta.Extensions // the id, or the header of a batch
	out, err := r.consumer.Open(ctx, header)
	if err != nil {
		return err
	}
	defer out.Cancel()
	size, err := io.Copy(onlyWriter{out}, in)
	if err != nil {
		return errors.Join(err, out.Cursors().Close())
	}
	receipt, err := out.Finish()
	if err != nil {
		return errors.Join(err, out.Cursors().Close())
	}
	receipt.Discard()
	w.watching.Go(func() {
		cursors := out.Cursors()
		defer func() { _ = cursors.Close() }() // it always returns nil
		if reporter == nil {
			return
		}
		// The report may arrive just after the wait was canceled, so only its state decides.
		_ = cursors.Wait(w.ctx, weida.LevelProcessed, uint64(size))
		finished := cursors.Finished() // first, because the offset is final only then
		processed, reported := cursors.Offset(weida.LevelProcessed)
		switch {
		case reported && processed >= uint64(size):
			reporter.Report(weida.LevelProcessed, uint64(size))
		case cursors.Rejected():
			reporter.Reject()
		case finished: // the consumer has returned it
		case w.ctx.Err() != nil || r.gone():
			w.interrupted(unreported{cursors.ID(), meta.DeliveryAttempt, receipt, reporter})
			return
		}
		reporter.Finish()
	})
	return nil
}

// gone reports whether the consumer's link has closed.
func (r *relay) gone() bool {
	select {
	case <-r.consumer.Done():
		return true
	default:
		return false
	}
}

// reports tracks the deliveries of a session that await the consumer's report.
type reports struct {
	ctx      context.Context
	watching sync.WaitGroup

	mu     sync.Mutex
	oldest unreported // of those that the end of the session interrupted
}

// unreported is a delivery that the consumer neither settled nor returned.
type unreported struct {
	id, attempt uint64 // id counts the deliveries to the consumer, from 1
	receipt     *weida.Receipt
	reporter    *weida.Reporter
}

func (w *reports) interrupted(u unreported) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.oldest.id == 0 || u.id < w.oldest.id {
		w.oldest = u
	}
}

// returnBegun returns to the owner the message that the consumer is taken to have begun on
// (docs/weida/protocol.md, "Attempts"). The watchers must have returned.
func (w *reports) returnBegun(consumer *weida.Consumer) {
	u := w.oldest
	if u.id == 0 {
		return
	}
	neverSeen := u.attempt <= 1 && !u.receipt.Arrived() && !consumer.Abandoned()
	if !neverSeen {
		u.reporter.Finish()
	}
}
