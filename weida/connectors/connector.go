package connectors

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/weir-agent/weir/internal/base/beat"
	"github.com/weir-agent/weir/internal/base/stages"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/connector"
	"github.com/weir-agent/weir/weida/internal/foreign"
)

const (
	// retryDelay follows a failed connection.
	retryDelay = time.Second
	// warnInterval is the least time between two warnings that peers or messages cause.
	warnInterval = time.Second
)

// Connector runs a valid Spec.
type Connector struct {
	Spec Spec
	// Login, if not nil, is asked before each connection for what to use in place of Spec.Login.
	Login func() (connector.Login, error)
	// Client is the name under which a server tracks this connector's undelivered messages.
	Client string
	// Notes remembers what the connector has subscribed to.
	Notes Notes
	// Runtime dials URL, the address of the queue.
	Runtime *weida.Runtime
	URL     string
	// Level is the lowest confirm that counts as stored.
	Level weida.Level
	// Header returns the header for an incoming message. If nil, it is an ordinary producer's.
	Header func(*connector.Message) weida.Meta
	Log    *slog.Logger
	// Changed, if not nil, is called with each new result of State, one call at a time.
	Changed func(problem error)

	// Forwarded counts the messages that were passed on, and Dropped the incoming ones of a lossy
	// connector that it read and did not store.
	Forwarded, Dropped atomic.Uint64

	warned atomic.Int64 // when the last warning was logged, in Unix nanoseconds

	inFlight stages.Counter // messages that the other side has yet to confirm

	mu      sync.Mutex
	started bool
	problem error
}

// ErrStarting is the state of a connector before its first attempt has a result.
var ErrStarting = errors.New("starting")

// State returns nil while messages can flow, and otherwise the reason.
func (c *Connector) State() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.started {
		return ErrStarting
	}
	return c.problem
}

func (c *Connector) setState(problem error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.setStateLocked(problem)
}

func (c *Connector) setStateLocked(problem error) {
	if c.started && fmt.Sprint(problem) == fmt.Sprint(c.problem) {
		return
	}
	c.started, c.problem = true, problem
	if problem == nil {
		c.Log.Info("connector ready", "connector", c.Spec.Name)
	} else {
		c.Log.Warn("connector failed; retrying", "connector", c.Spec.Name, "error", problem)
	}
	if c.Changed != nil {
		c.Changed(problem)
	}
}

// warn logs err, unless a warning was logged just before.
func (c *Connector) warn(what string, err error) {
	last, now := c.warned.Load(), time.Now().UnixNano()
	if time.Duration(now-last).Abs() >= warnInterval && c.warned.CompareAndSwap(last, now) {
		c.Log.Warn(what, "connector", c.Spec.Name, "error", err, "dropped_in_all", c.Dropped.Load())
	}
}

// Run keeps the connector connected until ctx is canceled.
func (c *Connector) Run(ctx context.Context) {
	var watching sync.WaitGroup
	defer watching.Wait()
	watching.Go(func() { c.watchProgress(ctx) })
	for {
		err := c.session(ctx)
		if ctx.Err() != nil {
			return
		}
		c.setState(err)
		if !beat.Sleep(ctx, retryDelay) {
			return
		}
	}
}

// session connects and forwards messages until an error occurs.
func (c *Connector) session(ctx context.Context) error {
	spec := c.Spec
	if c.Login != nil {
		login, err := c.Login()
		if err != nil {
			return err
		}
		spec.Login = login
	}
	p, err := spec.plan()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var store handler
	if c.Spec.From != "" {
		queue := c.Runtime.Requester(weida.ClientTLS{})
		defer func() { _ = queue.Close() }() // it always returns nil
		if err := queue.Connect(ctx, c.URL); err != nil {
			return err
		}
		store = func(ctx context.Context, m *connector.Message) error { return c.store(ctx, queue, m) }
	}
	if p.socket != nil {
		return c.runSocket(ctx, p, store)
	}
	return c.runRemote(ctx, p, store)
}

// handler passes a message on, and returns nil once the other side has it.
type handler = func(context.Context, *connector.Message) error

// runSocket passes messages to store, or from the queue if that is nil.
func (c *Connector) runSocket(ctx context.Context, p *plan, store handler) error {
	p.socket.Ready = func() { c.setState(nil) }
	p.socket.Failed = func(err error) { c.warn("a connector's peer failed", err) }
	p.socket.Dropped = func(err error) {
		c.Dropped.Add(1)
		c.warn("a connector dropped a message", err)
	}
	if store != nil {
		return p.socket.Receive(ctx, store)
	}
	return p.socket.Send(ctx, func(ctx context.Context, send handler) error {
		return c.drain(ctx, drainOptions{window: cmp.Or(c.Spec.MaxInFlight, socketInFlight), inOrder: true}, send)
	})
}

// runRemote is runSocket for a server.
func (c *Connector) runRemote(ctx context.Context, p *plan, store handler) error {
	remote, err := p.open(ctx, c.Client)
	if err != nil {
		return err
	}
	closeRemote := sync.OnceFunc(remote.Close)
	defer closeRemote()
	// A write to a server that has stopped reading ignores ctx.
	defer context.AfterFunc(ctx, func() { time.AfterFunc(foreign.CloseTimeout, closeRemote) })()
	ready, window := func() { c.setState(nil) }, cmp.Or(c.Spec.MaxInFlight, serverInFlight)
	if store == nil {
		return c.drain(ctx, drainOptions{window: window, ready: ready}, remote.Send)
	}
	saveFilter, err := c.replaceFilter(ctx, remote)
	if err != nil {
		return err
	}
	subscribed := func() {
		saveFilter()
		ready()
	}
	turns := semaphore.NewWeighted(int64(window))
	return remote.Receive(ctx, subscribed, func(ctx context.Context, m *connector.Message) error {
		if err := turns.Acquire(ctx, 1); err != nil {
			return err
		}
		defer turns.Release(1)
		return store(ctx, m)
	})
}
