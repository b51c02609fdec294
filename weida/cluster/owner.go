//go:build cluster

package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/cluster/internal/engine"
)

// ownership is a queue that this node serves, or is about to serve.
type ownership struct {
	generation  uint64
	cancel      context.CancelFunc
	broker      *broker.Broker  // nil while the log is loading
	ctx         context.Context // canceled when the node stops serving the queue
	term        uint64          // sequence of the fence
	handingOver bool
}

// maxHandOver limits how long an owner prepares a planned handover, for example while a producer is in the middle
// of a message.
const maxHandOver = 6 * time.Second

// handOverLocked stops serving a queue once its consumers and producers are ready for that.
func (n *Node) handOverLocked(o *ownership) {
	if o.broker == nil {
		o.cancel()
		return
	}
	if o.handingOver {
		return
	}
	o.handingOver = true
	n.work.Go(func() {
		defer o.cancel()
		ctx, cancel := context.WithTimeout(o.ctx, maxHandOver)
		defer cancel()
		o.broker.HandOver(ctx)
	})
}

// updateOwnership starts serving the queues whose streams this node leads, and stops serving all
// others. A draining or stopping node serves none, and steps down from each stream once its
// settlements are stored.
func (n *Node) updateOwnership(ctx context.Context) {
	self, _ := n.member(n.opts.Node)
	var led []Queue
	for _, q := range n.Queues() {
		if !q.Deleting && n.leads(q.Stream) {
			led = append(led, q)
		}
	}
	n.mu.Lock()
	leaving := self.Draining || n.retiring
	wanted, stepDown := map[string]Queue{}, []string{}
	for _, q := range led {
		if !leaving {
			wanted[q.Stream] = q
		} else if n.owned[q.Stream] == nil {
			stepDown = append(stepDown, q.Stream)
		}
	}
	for stream, o := range n.owned {
		stillLeads := slices.ContainsFunc(led, func(q Queue) bool { return q.Stream == stream })
		q, stillWanted := wanted[stream]
		switch {
		case !stillLeads:
			o.cancel()
		case !stillWanted || q.Generation != o.generation:
			n.handOverLocked(o)
		}
	}
	for stream, q := range wanted {
		if n.owned[stream] == nil { // a queue that is still stopping restarts on the next poll
			n.startOwnedLocked(ctx, q)
		}
	}
	n.mu.Unlock()
	for _, stream := range stepDown {
		_ = n.engine.Server.JetStreamStepdownStream(engine.Account, stream) // retried on the next poll
	}
}

// disown stops serving all queues immediately. Other nodes may already own them and be delivering
// the messages that are waiting here.
func (n *Node) disown() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, o := range n.owned {
		o.cancel()
	}
}

// startOwnedLocked starts a goroutine that serves q.
func (n *Node) startOwnedLocked(ctx context.Context, q Queue) {
	serving, cancel := context.WithCancel(ctx)
	o := &ownership{generation: q.Generation, cancel: cancel, ctx: serving}
	n.owned[q.Stream] = o
	n.owning.Go(func() {
		n.serveOwned(serving, cancel, o, q)
		cancel()
		n.mu.Lock()
		delete(n.owned, q.Stream)
		n.mu.Unlock()
		n.changed.Broadcast()
	})
}

// settleGrace is how long settlements are still stored after the node stops serving a queue.
const settleGrace = 500 * time.Millisecond

// serveOwned serves a queue until ctx is canceled, for example because ownership has changed.
func (n *Node) serveOwned(ctx context.Context, lost context.CancelFunc, o *ownership, q Queue) {
	began := time.Now()
	log := n.opts.Log.With("queue", q.Spec.Path)
	// The store outlives ctx by settleGrace, unless the queue has a new owner.
	storing, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(settleGrace, stop) })()
	s := newStore(storing, func() { lost(); stop() }, n.engine, q.Stream, q.Spec.KnownIDs)
	config, _ := q.Spec.config() // normalize has checked it
	options := broker.QueueOptions{Path: q.Spec.Path, Store: s, Forwarded: true, Config: config}
	if to := q.Spec.DeadLetter; to != "" {
		options.DeadLetter = to
		link := &queueLink{node: n, path: to}
		defer link.close()
		options.TakeDeadLetter = link.send
	}
	b, err := broker.New(n.inner, broker.Options{
		Queues: []broker.QueueOptions{options}, Log: n.opts.Log, MoveElsewhere: n.sendToQueue,
	})
	if ctx.Err() != nil {
		if b != nil {
			_ = b.Serve(ctx) // releases the path
		}
		return
	}
	if err != nil {
		log.Error("the queue cannot be served", "error", err)
		n.reportQueue(ctx, q, Status{Phase: Degraded, Term: s.fence, Reason: err.Error()})
		select {
		case <-time.After(controlInterval):
		case <-ctx.Done():
		}
		return
	}
	n.mu.Lock()
	o.broker, o.term = b, s.fence
	n.mu.Unlock()
	log.Info("this node owns the queue", "term", s.fence, "after", time.Since(began).Round(time.Millisecond))
	n.work.Go(func() { n.reportQueue(ctx, q, Status{Phase: Ready, Term: s.fence}) })
	if err := b.Serve(ctx); err != nil {
		log.Error("stopped serving the queue", "error", err)
	}
	log.Info("this node no longer owns the queue")
}

// reportQueue calls report for a queue that this node owns.
func (n *Node) reportQueue(ctx context.Context, q Queue, s Status) {
	s.ObservedGeneration = q.Generation
	n.report(ctx, queueID(q.Spec.Path), s)
}

// report writes a status with this node as the owner, retrying until ctx is canceled.
func (n *Node) report(ctx context.Context, id string, s Status) {
	s.Owner = n.opts.Node
	for timeout := firstTimeout; ctx.Err() == nil; timeout = min(2*timeout, engine.CallTimeout) {
		call, cancel := context.WithTimeout(ctx, timeout)
		err := n.putStatus(call, id, s)
		cancel()
		if err == nil {
			return
		}
		select {
		case <-time.After(retryDelay):
		case <-ctx.Done():
		}
	}
}
