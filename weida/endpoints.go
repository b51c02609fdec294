package weida

import (
	"context"
	"sync"

	"github.com/weir-agent/weir/weida/session"
)

// boundPath implements the methods shared by endpoints registered with a Listener.
type boundPath struct{ e *session.Endpoint }

// Path returns the endpoint's path.
func (c boundPath) Path() string { return c.e.Path }

// Close unregisters the path and refuses queued transfers with UNKNOWN_ENDPOINT. Transfers already
// accepted stay usable, and queued outgoing copies are still sent. For a QueueAcceptor, Close waits
// for running calls of the handler and prevents new ones. It is idempotent and always returns nil.
func (c boundPath) Close() error {
	c.e.Close()
	c.e.Wait()
	return nil
}

// Acceptor accepts both one-way transfers and exchanges at a path. It is safe for concurrent use.
//
// Unix sockets do not distinguish the two kinds of stream, so a one-way transfer without a sequence
// number (see Options.Unordered) arrives as a request, and any reply to it is discarded.
type Acceptor struct{ boundPath }

// Puller receives one-way transfers at a path. It is safe for concurrent use.
type Puller struct{ boundPath }

// Replier accepts requests at a path. It is safe for concurrent use.
type Replier struct{ boundPath }

// Acceptor registers an Acceptor at path. It fails with ErrAlreadyRegistered or
// ErrInvalidEndpointPath.
func (l *Listener) Acceptor(path string) (*Acceptor, error) {
	e, err := l.ns.Register(path, session.RouteAcceptor, l.host.Options.EndpointQueue)
	if err != nil {
		return nil, err
	}
	return &Acceptor{boundPath{e}}, nil
}

// QueueAcceptor registers a queue at path. Accept returns exchanges and subscription events,
// including grants. Events for existing subscriptions come first.
//
// One-way transfers are passed to handle. Calls for the same link are sequential and in order, so a
// slow handler applies backpressure to the sender. handle must return when the link closes; see
// IncomingTransfer.Gone. Errors are as for Acceptor.
func (l *Listener) QueueAcceptor(path string, handle func(*IncomingTransfer)) (*Acceptor, error) {
	e, err := l.ns.Claim(&session.Endpoint{
		Path: path, Kind: session.RouteAcceptor,
		Queue: make(chan Incoming, l.host.Options.EndpointQueue), WantsEvents: true, OneWay: handle,
	})
	if err != nil {
		return nil, err
	}
	l.host.Spawn(func() { l.ns.ReplaySubscriptions(e) })
	return &Acceptor{boundPath{e}}, nil
}

// OnUnknownSubscription sets a function that is told of each subscription to a path without an endpoint,
// and may refuse it. Otherwise the subscription waits for an endpoint. f must not block.
func (l *Listener) OnUnknownSubscription(f func(path string, c *Consumer)) { l.ns.Unknown.Store(&f) }

// Puller registers a Puller at path. Errors are as for Acceptor.
func (l *Listener) Puller(path string) (*Puller, error) {
	e, err := l.ns.Register(path, session.RoutePuller, l.host.Options.EndpointQueue)
	if err != nil {
		return nil, err
	}
	return &Puller{boundPath{e}}, nil
}

// Replier registers a Replier at path. Errors are as for Acceptor.
func (l *Listener) Replier(path string) (*Replier, error) {
	e, err := l.ns.Register(path, session.RouteReplier, l.host.Options.EndpointQueue)
	if err != nil {
		return nil, err
	}
	return &Replier{boundPath{e}}, nil
}

// Accept returns the next transfer or request. It fails with ErrClosed after Close, or with ctx's
// error.
func (a *Acceptor) Accept(ctx context.Context) (Incoming, error) { return a.e.Take(ctx) }

// Recv returns the next transfer as soon as its header arrives; reading the payload may block. It
// returns ErrClosed after Close, or ctx's error.
func (p *Puller) Recv(ctx context.Context) (*IncomingTransfer, error) {
	in, err := p.e.Take(ctx)
	return in.Transfer, err
}

// Accept returns the next request as soon as its header arrives; reading the body may block. It
// returns ErrClosed after Close, or ctx's error.
func (r *Replier) Accept(ctx context.Context) (*IncomingRequest, error) {
	in, err := r.e.Take(ctx)
	return in.Request, err
}

// Serve calls handle for each request in a new goroutine, with at most Options.EndpointQueue
// running at a time. The handler's context is canceled when the request ends.
//
// If handle returns an error before replying, the request fails. A *ReplyError created by the
// handler is sent with its code and message. Any other error is sent as CodeInternal, and its text
// only goes to Options.Log.
//
// When ctx is done or the replier is closed, Serve waits for running handlers and returns the error
// from Accept.
func (r *Replier) Serve(ctx context.Context, handle func(ctx context.Context, in *IncomingRequest) error) error {
	var handlers sync.WaitGroup
	defer handlers.Wait()
	free := make(chan struct{}, max(1, cap(r.e.Queue)))
	for {
		in, err := r.Accept(ctx)
		if err != nil {
			return err
		}
		free <- struct{}{}
		handlers.Go(func() {
			defer func() { <-free }()
			defer in.Close()
			if err := handle(in.Context(), in); err != nil {
				in.Fail(err)
			}
		})
	}
}
