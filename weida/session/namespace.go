package session

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/weir-agent/weir/weida/internal/identity"
	"github.com/weir-agent/weir/weida/internal/message"
	"github.com/weir-agent/weir/weida/transport"
	"github.com/weir-agent/weir/weida/wire"
)

// Namespace maps paths to endpoints. All bindings of a listener share one.
type Namespace struct {
	mu     sync.RWMutex
	byPath map[string]*Endpoint
	closed bool
	Done   chan struct{} // closed by Close
	// Unknown, if set, is told of each subscription to a path without an endpoint.
	Unknown atomic.Pointer[func(path string, c *Consumer)]
	// Group, if not 0, is the group code that new links announce (docs/weida/protocol.md, "Groups").
	Group atomic.Uint64

	subs subscriptions
}

// NewNamespace returns a namespace without endpoints.
func NewNamespace() *Namespace {
	return &Namespace{
		byPath: make(map[string]*Endpoint), Done: make(chan struct{}),
		subs: subscriptions{byPath: make(map[string][]*Member)},
	}
}

// Find returns the endpoint at a path, or nil.
func (n *Namespace) Find(path string) *Endpoint {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return n.byPath[path]
}

func (n *Namespace) empty() bool {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return len(n.byPath) == 0
}

// Register creates an endpoint at path with the given queue depth.
func (n *Namespace) Register(path string, kind routeKind, depth int) (*Endpoint, error) {
	return n.Claim(&Endpoint{Path: path, Kind: kind, Queue: make(chan Incoming, depth)})
}

// Claim registers e at e.Path.
func (n *Namespace) Claim(e *Endpoint) (*Endpoint, error) {
	path := e.Path
	if err := identity.CheckPath(path); err != nil {
		return nil, message.Failed("register", path, err)
	}
	e.ns, e.Closed = n, make(chan struct{})
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case n.closed:
		return nil, message.Failed("register", path, message.ErrClosed)
	case n.byPath[path] != nil:
		return nil, message.Failed("register", path, message.ErrAlreadyRegistered)
	}
	n.byPath[path] = e
	return e, nil
}

// Close closes every endpoint and rejects further registrations.
func (n *Namespace) Close() {
	n.mu.Lock()
	if !n.closed {
		n.closed = true
		close(n.Done)
	}
	all := slices.Collect(maps.Values(n.byPath))
	n.mu.Unlock()
	for _, e := range all {
		e.Close()
	}
}

// Endpoint is a registered path and its accept queue.
type Endpoint struct {
	ns     *Namespace
	Path   string
	Kind   routeKind
	Queue  chan Incoming
	Closed chan struct{}
	once   sync.Once

	Topics      bool               // incoming transfers are numbered per topic, as by a publisher
	WantsEvents bool               // subscription events are delivered to Queue
	Joined      func(c *Conn)      // called on each new subscription; may be nil
	Admit       func(c *Conn) bool // reports whether a link may send here; nil admits all
	// OneWay, if not nil, receives one-way transfers instead of Queue. Calls for the same link are
	// sequential and in order, so each blocks the transfers behind it.
	OneWay   func(t *IncomingTransfer)
	oneWayMu sync.RWMutex // read-locked during each call of OneWay
}

// put queues in and reports whether it did. It blocks while the queue is full, which leaves the
// stream unread and creates backpressure. It refuses in if the endpoint is closed, and gives up if
// gone is closed first.
func (e *Endpoint) put(in Incoming, gone <-chan struct{}) bool {
	select {
	case e.Queue <- in:
		select {
		case <-e.Closed:
			e.refuseQueued() // Close may have emptied the queue before the send
		default:
		}
		return true
	case <-e.Closed:
		in.refuse(transport.CodeUnknownEndpoint, wire.CodeUnknownEndpoint)
	case <-gone:
		if t := in.Transfer; t != nil {
			t.conn.Host.dropArrived(t.awaited, 1)
		}
	}
	return false
}

// callOneWay calls OneWay, or refuses t if the endpoint is closed.
func (e *Endpoint) callOneWay(t *IncomingTransfer) {
	e.oneWayMu.RLock()
	defer e.oneWayMu.RUnlock()
	select {
	case <-e.Closed:
		Incoming{Transfer: t}.refuse(transport.CodeUnknownEndpoint, wire.CodeUnknownEndpoint)
	default:
		Incoming{Transfer: t}.markAccepted()
		e.OneWay(t)
	}
}

// Wait waits for running calls of OneWay. Call it after Close.
func (e *Endpoint) Wait() {
	e.oneWayMu.Lock()
	defer e.oneWayMu.Unlock()
}

// Take removes and returns the oldest queued item, waiting if there is none.
func (e *Endpoint) Take(ctx context.Context) (Incoming, error) {
	return TakeFrom(ctx, e.Queue, e.Closed, e.Path)
}

// TakeFrom receives from queue, which several endpoints may share. It fails if closed is closed or
// ctx is done first.
func TakeFrom(ctx context.Context, queue <-chan Incoming, closed <-chan struct{}, name string) (Incoming, error) {
	return TakeUnlessRefused(ctx, queue, closed, nil, name)
}

// TakeUnlessRefused is like TakeFrom, but also fails with an error from refused.
func TakeUnlessRefused(
	ctx context.Context, queue <-chan Incoming, closed <-chan struct{}, refused <-chan error, name string,
) (Incoming, error) {
	select {
	case in := <-queue:
		in.markAccepted()
		return in, nil
	default:
	}
	select {
	case in := <-queue:
		in.markAccepted()
		return in, nil
	case err := <-refused:
		return Incoming{}, err
	case <-closed:
		return Incoming{}, message.Failed("accept", name, message.ErrClosed)
	case <-ctx.Done():
		return Incoming{}, message.Failed("accept", name, context.Cause(ctx))
	}
}

// Close unregisters the path and refuses all queued items.
func (e *Endpoint) Close() {
	e.once.Do(func() {
		e.ns.mu.Lock()
		delete(e.ns.byPath, e.Path)
		e.ns.mu.Unlock()
		close(e.Closed)
		e.refuseQueued()
	})
}

func (e *Endpoint) refuseQueued() {
	for {
		select {
		case in := <-e.Queue:
			in.refuse(transport.CodeUnknownEndpoint, wire.CodeUnknownEndpoint)
		default:
			return
		}
	}
}

// Incoming is an item returned by an Acceptor. Exactly one field is set.
type Incoming struct {
	// Transfer is a one-way transfer.
	Transfer *IncomingTransfer
	// Request is an exchange.
	Request *IncomingRequest
	// Subscription is a subscription event. Only a QueueAcceptor receives these.
	Subscription *SubscriptionEvent
}

// Peer returns the sender's identity.
func (in Incoming) Peer() message.PeerIdentity {
	switch {
	case in.Transfer != nil:
		return in.Transfer.Peer()
	case in.Request != nil:
		return in.Request.body.Peer()
	}
	return in.Subscription.Consumer.Peer()
}

// markAccepted makes a drain wait until the transfer has been read. Requests are already tracked
// from their arrival.
func (in Incoming) markAccepted() {
	t := in.Transfer
	if t == nil {
		return
	}
	t.tracked = true
	t.conn.inProgress.Add(1)
	if t.awaited {
		t.conn.Host.waiting.Add(-1)
	}
	if t.reportID.Set {
		t.conn.taken.Add(1)
	}
}

func (in Incoming) refuse(stop uint64, answer wire.ErrorCode) {
	if in.Transfer != nil {
		in.Transfer.stop(stop)
		in.Transfer.conn.Host.dropArrived(in.Transfer.awaited, 1)
	}
	if in.Request != nil {
		in.Request.body.stop(stop)
		in.Request.refuse(answer, "")
	}
	if e := in.Subscription; e != nil && e.Kind == Granted { // the next queue at the path gets it
		of := wire.Subscription{Endpoint: e.Consumer.path, Filter: e.Filter}
		e.Consumer.conn.keepCredit(wire.Credit{Subscription: of, Limit: e.Limit})
	}
}
