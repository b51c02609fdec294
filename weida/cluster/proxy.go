//go:build cluster

package cluster

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/weir-agent/weir/internal/base/event"
	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/internal/order"
	"github.com/weir-agent/weir/weida/wire"
)

const (
	// maxForwards limits the messages that a proxy forwards concurrently, across all producers.
	maxForwards = 8192
	// headBytes is how much of each message is buffered. A message that fits can be resent to the
	// next owner if the first does not accept it.
	headBytes = 32 << 10
	// ownerWait is how long a request waits for a reachable owner. It is short so that the producer
	// soon tries another node, which may be able to reach the owner.
	ownerWait = 2 * time.Second
	// dialTimeout bounds one attempt to reach an owner.
	dialTimeout = 2 * time.Second
	// reportGrace is how long reports are still awaited after a term. Some never come, because an owner
	// refuses messages without a report while it restarts the queue.
	reportGrace = 3 * time.Second
)

var (
	errNoOwner    = errors.New("the queue currently has no owner; send the message again")
	errDeleted    = errors.New("the queue has been deleted")
	errBusy       = errors.New("too many concurrent messages")
	errMoved      = errors.New("the queue has moved to another machine; send the message again")
	errNotSent    = errors.New("the machine that serves the queue was lost; send the message again")
	errNotAllowed = errors.New("this key or user may not publish to the queue")
)

// proxy serves the path of a queue on this node. It forwards everything to the owner of the queue.
type proxy struct {
	node       *Node
	path       string
	generation uint64
	stream     string
	publish    func(weida.PeerIdentity) bool
	consume    func(weida.PeerIdentity) bool
	acceptor   *weida.Acceptor
	cancel     context.CancelCauseFunc
	forwarding chan struct{} // semaphore for messages being forwarded
	consumers  consumers
	line       order.Line // one-way messages, by their producer's link
	toOwner    order.Line // one-way messages of all producers

	wanted  bool         // guarded by Node.mu; the queue was used on this node, so it needs a route
	route   *route       // guarded by Node.mu; nil while there is no owner
	changed event.Signal // fires when a route connects
}

// ownerLink is a link to a queue's owner. It lasts until it is lost or another node becomes the owner.
type ownerLink struct {
	ctx       context.Context
	cancel    context.CancelFunc
	url       string
	peer      *weida.Peer
	connected chan struct{} // closed once the dial has succeeded
}

// route is the use of an ownerLink during one term. A change to the queue begins a new term.
type route struct {
	*ownerLink
	term      uint64
	termCtx   context.Context // canceled when the term or the link ends
	endTerm   context.CancelFunc
	reportCtx context.Context // canceled reportGrace after the term, or with the link
	moved     bool            // guarded by Node.mu; the owner no longer accepts messages
	open      bool            // guarded by Node.mu; holdLease allows new users
	users     event.Pending   // messages being forwarded, and subscriptions
}

func newRoute(link *ownerLink, term uint64) *route {
	r := &route{ownerLink: link, term: term}
	r.termCtx, r.endTerm = context.WithCancel(link.ctx)
	var endReports context.CancelFunc
	r.reportCtx, endReports = context.WithCancel(link.ctx)
	context.AfterFunc(r.termCtx, func() { time.AfterFunc(reportGrace, endReports) })
	return r
}

// done ends a use of the route. The owner waits for all of them before a handover.
func (r *route) done() { r.users.Add(-1) }

// updateProxies starts proxies for new queues, updates existing ones, and stops those of deleted
// queues.
func (n *Node) updateProxies(ctx context.Context) {
	queues := n.Queues()
	if n.opts.Consumers != nil {
		var entries []string
		for _, q := range queues {
			entries = append(entries, q.Spec.Consume...)
		}
		n.opts.Consumers(entries)
	}
	exists := map[string]bool{}
	for _, q := range queues {
		path := q.Spec.Path
		exists[path] = true
		e := n.proxies[path]
		if e != nil && (e.generation != q.Generation || e.stream != q.Stream) {
			e.configure(q)
		}
		if e == nil {
			n.openProxy(ctx, q)
		}
	}
	for path, e := range n.proxies {
		if !exists[path] {
			e.cancel(errDeleted)
			delete(n.proxies, path)
		} else {
			e.updateRoute(ctx)
		}
	}
}

// configure updates the proxy, including its permissions, from the queue's resource.
func (e *proxy) configure(q Queue) {
	publish, consume, err := e.node.opts.Rights(q.Spec.Publish, q.Spec.Consume)
	if err != nil {
		e.node.opts.Log.Error("invalid queue permissions: denying all access on this node", "queue", e.path, "error",
			err)
		publish, consume = denyAll, denyAll
	} else if clients := e.node.opts.Clients; clients != nil {
		publish = clients.Allow("publish", e.path, publish)
		consume = clients.Allow("consume", e.path, consume)
	}
	e.node.mu.Lock()
	defer e.node.mu.Unlock()
	e.generation, e.stream, e.publish, e.consume = q.Generation, q.Stream, orAllowAll(publish), orAllowAll(consume)
}

func denyAll(weida.PeerIdentity) bool { return false }

func orAllowAll(allowed func(weida.PeerIdentity) bool) func(weida.PeerIdentity) bool {
	if allowed == nil {
		return func(weida.PeerIdentity) bool { return true }
	}
	return allowed
}

// openProxy claims the path of a queue.
func (n *Node) openProxy(ctx context.Context, q Queue) {
	ctx, cancel := context.WithCancelCause(ctx)
	e := &proxy{
		node: n, path: q.Spec.Path, cancel: cancel, forwarding: make(chan struct{}, maxForwards),
		consumers: consumers{},
	}
	e.configure(q)
	var err error
	e.acceptor, err = n.front.QueueAcceptor(e.path, func(in *weida.IncomingTransfer) {
		e.handleOneWay(ctx, in)
	})
	if err != nil { // the previous proxy has not released the path yet
		cancel(err)
		return
	}
	n.proxies[e.path] = e
	n.work.Go(func() { e.serve(ctx) })
}

// updateRoute points the route at the owner named in the queue's status.
func (e *proxy) updateRoute(ctx context.Context) {
	n := e.node
	status := n.Status(e.path)
	url := ""
	if owner, exists := n.member(status.Owner); exists && status.Phase == Ready {
		url = n.address(owner, e.path)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if !e.wanted {
		return
	}
	if r := e.route; r != nil {
		if r.url == url && r.term == status.Term && (r.moved || r.ctx.Err() == nil) {
			return
		}
		if r.url == url && r.ctx.Err() == nil {
			// The status arrives late, so the link may already carry messages for the new term.
			r.endTerm()
			next := newRoute(r.ownerLink, status.Term)
			e.route = next
			n.work.Go(func() { e.holdLease(next) })
			return
		}
		r.cancel()
		e.route = nil
	}
	if url == "" {
		return
	}
	link := &ownerLink{url: url, peer: n.runtime.Peer(n.clientTLS()), connected: make(chan struct{})}
	link.ctx, link.cancel = context.WithCancel(ctx)
	r := newRoute(link, status.Term)
	e.route = r
	n.work.Go(func() { e.connect(r) })
	n.work.Go(func() { e.holdLease(r) })
}

// address returns the URL of path on a node, which may be this one.
func (n *Node) address(node Member, path string) string {
	if node.Name == n.opts.Node {
		return "weida+inproc://" + localBus + path
	}
	return "weida://" + node.Fingerprint.String() + "@" + node.Peer + path
}

func (n *Node) clientTLS() weida.ClientTLS { return weida.ClientTLS{Identity: n.opts.Identity} }

// connect dials the owner and keeps the link open until it is lost or the route is canceled.
func (e *proxy) connect(r *route) {
	defer func() { _ = r.peer.Close() }() // it always returns nil
	defer r.cancel()
	events := r.peer.Events()
	ctx, cancel := context.WithTimeout(r.ctx, dialTimeout)
	err := r.peer.Connect(ctx, r.url)
	cancel()
	if err != nil {
		e.node.opts.Log.Debug("the owner of a queue cannot be reached", "queue", e.path, "url", r.url, "error", err)
		return
	}
	close(r.connected)
	untilLost(r.ctx, events)
}

// owner waits for a route to the owner of the queue. The caller must call its done.
func (e *proxy) owner(ctx context.Context) (*route, error) {
	for {
		changed := e.changed.Next()
		e.node.mu.Lock()
		r, first := e.route, !e.wanted
		e.wanted = true
		usable := r != nil && r.open && !r.moved && r.termCtx.Err() == nil && r.peer.PeerCount() > 0
		if usable {
			r.users.Add(1)
		}
		e.node.mu.Unlock()
		if first {
			e.node.changed.Broadcast() // wake Node.serve to set up the route
		}
		if usable {
			return r, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, errNoOwner
		}
	}
}

func (e *proxy) rights() (publish, consume func(weida.PeerIdentity) bool) {
	e.node.mu.Lock()
	defer e.node.mu.Unlock()
	return e.publish, e.consume
}

// serve forwards requests and subscriptions until ctx is canceled.
func (e *proxy) serve(ctx context.Context) {
	defer func() { _ = e.acceptor.Close() }() // it always returns nil
	for {
		in, err := e.acceptor.Accept(ctx)
		switch {
		case err != nil:
			for s := range e.consumers {
				e.node.refuseIfUnknown(e.path, s.consumer)
				// Credit is counted per link, so a consumer needs a new one for the next queue at this path.
				if errors.Is(context.Cause(ctx), errDeleted) {
					s.consumer.Disconnect(errDeleted.Error())
				}
			}
			return
		case in.Subscription != nil:
			e.handleSubscription(ctx, in.Subscription)
		default:
			e.handleRequest(ctx, in.Request)
		}
	}
}

// handleRequest forwards a message that needs a confirm. It starts a goroutine, because the body
// may arrive slowly.
func (e *proxy) handleRequest(ctx context.Context, in *weida.IncomingRequest) {
	if publish, _ := e.rights(); !publish(in.Body().Peer()) {
		refusePermanently(in, wire.ReasonNotAuthorized, errNotAllowed)
		return
	}
	select {
	case e.forwarding <- struct{}{}:
	default:
		_ = in.Refuse(weida.CodeRejected, errBusy.Error()) // fails only if the producer is gone
		return
	}
	e.node.work.Go(func() {
		defer func() { <-e.forwarding }()
		defer func() { _ = in.Close() }() // it always returns nil
		if err := e.exchange(ctx, in); err != nil {
			e.node.opts.Log.Debug("a message was not forwarded", "queue", e.path, "error", err)
		}
	})
}

func refusePermanently(in *weida.IncomingRequest, reason wire.Reason, why error) {
	in.Fail(&weida.ReplyError{Code: weida.CodeRejected, Message: why.Error(), Reason: reason})
}

// exchange forwards a message to the owner, and the confirm to the producer. If the owner does not
// reply, the message may have been stored, so the producer gets no reply either. If the queue has
// moved, exchange resends the message to the next owner.
func (e *proxy) exchange(ctx context.Context, in *weida.IncomingRequest) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(in.Context(), cancel)()
	meta, err := broker.Forward(in.Meta(), in.Body().Peer())
	if err != nil {
		refusePermanently(in, wire.ReasonMalformed, err)
		return nil
	}
	if meta.Needs == uplink.TakesRequests || meta.Needs == uplink.TakesOrdered {
		name := in.Body().Peer().String()
		if clients := e.node.opts.Clients; clients != nil {
			name = clients.Name(in.Body().Peer())
		}
		meta.Extensions = append(meta.Extensions, weida.Extension{Key: uplink.NameExtension, Value: name})
	}
	body := &bodyReader{from: in.Body()}
	head, err := body.readHead(in.Meta().ContentLen.Value)
	if err != nil {
		return err
	}
	// This must be decided here: forward reads a longer body to its end too, but does not keep it.
	canResend := body.ended
	for {
		r, err := e.waitForOwner(ctx)
		if err != nil {
			return in.Refuse(weida.CodeRejected, err.Error())
		}
		err = e.forward(ctx, r, meta, head, body, in)
		r.done()
		switch {
		case errors.Is(err, errMoved):
			e.node.mu.Lock()
			r.moved = true
			e.node.mu.Unlock()
		case !errors.Is(err, errNotSent):
			return err
		}
		if !canResend {
			return in.Refuse(weida.CodeRejected, err.Error())
		}
	}
}

// forward sends a message to one owner and relays the reply. errMoved and errNotSent mean that the
// owner did not accept the message and the producer has not had a reply.
func (e *proxy) forward(ctx context.Context, r *route, meta weida.Meta, head []byte, body *bodyReader,
	in *weida.IncomingRequest,
) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(r.ctx, cancel)()
	out, reply, err := r.peer.OpenBi(ctx, meta)
	switch {
	case err == nil:
	case r.ctx.Err() != nil, errors.Is(err, weida.ErrConnectionLost):
		return errNotSent
	case errors.Is(err, weida.ErrUnsupported): // the producer then sends unordered batches, or single messages
		return in.Refuse(weida.CodeUnsupported, "the node that serves the queue takes no such batches")
	default:
		return in.Refuse(weida.CodeRejected, err.Error())
	}
	defer out.Cancel()
	defer func() { _ = reply.Close() }() // it always returns nil
	_, sendErr := out.Write(head)
	if sendErr == nil && !body.ended {
		_, sendErr = io.Copy(onlyWriter{out}, body)
	}
	if body.err != nil { // the producer failed midway
		return body.err
	}
	if sendErr == nil {
		_, sendErr = out.Finish()
	}
	confirm, err := reply.Recv() // even after a failed write, since the reply has the reason
	if replyErr, ok := errors.AsType[*weida.ReplyError](err); ok {
		if replyErr.Code == weida.CodeUnknownEndpoint {
			return errMoved
		}
		in.Fail(replyErr)
		return nil
	}
	switch {
	case err == nil:
	case errors.Is(err, weida.ErrRejected): // the node is about to stop
		return errMoved
	case sendErr != nil:
		return errNotSent
	default:
		return err
	}
	refusals, err := confirm.Collect(uplink.MaxConfirmBytes) // only the confirm of a batch has a payload
	if err != nil {
		return err
	}
	return in.Respond(ctx, weida.Meta{Achieved: confirm.Meta().Achieved, Extensions: confirm.Meta().Extensions}, refusals)
}

// onlyWriter hides a writer's other methods from io.Copy.
type onlyWriter struct{ io.Writer }

// bodyReader reads a message body. It records read errors to distinguish them from errors writing
// to the owner.
type bodyReader struct {
	from  io.Reader
	ended bool
	err   error
}

func (s *bodyReader) Read(p []byte) (int, error) {
	n, err := s.from.Read(p)
	if errors.Is(err, io.EOF) {
		s.ended = true
	} else if err != nil {
		s.err = err
	}
	return n, err
}

// readHead reads up to headBytes. size is the length of the body, or 0 if unknown.
func (s *bodyReader) readHead(size uint64) (head []byte, err error) {
	head = make([]byte, 0, min(size+1, headBytes))
	for len(head) < headBytes && err == nil {
		if len(head) == cap(head) {
			head = slices.Grow(head, min(max(len(head), 512), headBytes-len(head)))
		}
		var n int
		n, err = s.Read(head[len(head):min(cap(head), headBytes)])
		head = head[:len(head)+n]
	}
	return head, s.err
}

func (e *proxy) waitForOwner(ctx context.Context) (*route, error) {
	ctx, cancel := context.WithTimeout(ctx, ownerWait)
	defer cancel()
	return e.owner(ctx)
}
