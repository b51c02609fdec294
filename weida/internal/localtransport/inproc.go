// Package localtransport is a part of package weida, which programs use instead.
//
// It implements weida links within a process, and between processes on one machine over Unix
// sockets or Windows named pipes (docs/weida/protocol.md, "Local connections"). There is no TLS, no
// idle timeout and no link-level flow control.
//
// In-process peers have no identity, and each stream is a memory buffer. Over sockets and pipes,
// the kernel authenticates the peer, and each stream is a separate connection. The first byte gives
// the connection's type:
//
//	0x01            control connection: the server replies with a 16-byte random token
//	0x02 <token>    transfer connection: one stream opened by the dialling side
//	0x03 <token>    reverse connection: parked for one stream opened by the accepting side
//
// After that, both directions carry chunks:
//
//	0x00 <u32 length, little-endian> <bytes>    payload
//	0x01                                        end of stream
//	0x02 <u64 code, little-endian>              reset
//
// The control connection carries one stream in each direction, for the HELLO frames. Resetting that
// stream or closing the control connection closes the link.
package localtransport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"

	"github.com/weir-agent/weir/internal/base/event"
	"github.com/weir-agent/weir/weida/transport"
)

const (
	// DefaultWindow is the default for Config.Window.
	DefaultWindow = 1 << 20
	// DefaultMaxStreams is the default for Config.MaxStreams.
	DefaultMaxStreams = 255
	// DefaultMaxParked is the default for Config.MaxParked.
	DefaultMaxParked = 8
	// MaxBusBytes is the maximum length of a bus name.
	MaxBusBytes = 256
	// backlog is how many links may wait for Accept.
	backlog = 16
)

var (
	// ErrNoBus is returned by Dial if the bus has no listener.
	ErrNoBus = errors.New("localtransport: no listener on bus")
	// ErrBusTaken is returned by Listen if the bus already has a listener.
	ErrBusTaken = errors.New("localtransport: bus already has a listener")
	// ErrBusName is returned for a name that is empty, is longer than MaxBusBytes or contains a
	// control character.
	ErrBusName = errors.New("localtransport: invalid bus name")
)

// Buses is a namespace of in-process addresses. Runtimes that share it can dial each other. The
// zero value is empty and ready to use. It is safe for concurrent use.
type Buses struct {
	mu        sync.Mutex
	listeners map[string]*Listener
	added     event.Event // fires when a listener is added
}

// Await reports whether the named bus has a listener. It also returns a channel that is closed by
// the next successful Listen on any bus.
func (b *Buses) Await(name string) (listens bool, added <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.listeners[name] != nil, b.added.Next()
}

// Config sets per-link limits.
type Config struct {
	// Window is the maximum number of unread bytes in an in-process stream. 0 means DefaultWindow.
	// On a socket, the kernel's buffer is the window.
	Window int
	// MaxStreams limits the live streams opened by each side; further opens block. 0 means
	// DefaultMaxStreams.
	MaxStreams int
	// MaxParked is the number of connections that the dialling side of a socket link keeps ready
	// for streams opened by the accepting side. On the accepting side, it limits how many are kept.
	// 0 means DefaultMaxParked, and a negative value means none.
	MaxParked int
}

func (c Config) withDefaults() Config {
	if c.Window == 0 {
		c.Window = DefaultWindow
	}
	if c.MaxStreams == 0 {
		c.MaxStreams = DefaultMaxStreams
	}
	if c.MaxParked == 0 {
		c.MaxParked = DefaultMaxParked
	}
	return c
}

// Addr is the address of a bus.
type Addr string

// Network returns "inproc".
func (Addr) Network() string { return "inproc" }

// String returns the name of the bus.
func (a Addr) String() string { return string(a) }

// CheckBus validates a bus name.
func CheckBus(name string) error {
	if name == "" || len(name) > MaxBusBytes {
		return fmt.Errorf("%w: %d bytes long, must be 1 to %d", ErrBusName, len(name), MaxBusBytes)
	}
	for i := range len(name) {
		if name[i] < 0x20 || name[i] == 0x7f {
			return fmt.Errorf("%w: %q contains a control character", ErrBusName, name)
		}
	}
	return nil
}

// Listen binds the named bus until the listener is closed. It fails with ErrBusTaken or ErrBusName.
func (b *Buses) Listen(name string, conf Config) (*Listener, error) {
	if err := CheckBus(name); err != nil {
		return nil, err
	}
	conf = conf.withDefaults()
	l := &Listener{
		buses: b, name: name, conf: conf, links: make(chan transport.Link, backlog),
		closed: make(chan struct{}),
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.listeners[name] != nil {
		return nil, fmt.Errorf("%w: %q", ErrBusTaken, name)
	}
	if b.listeners == nil {
		b.listeners = map[string]*Listener{}
	}
	b.listeners[name] = l
	b.added.Broadcast()
	return l, nil
}

// Dial connects to the listener on a bus, or returns ErrNoBus if there is none. If the backlog is
// full, it blocks until there is space or ctx is done.
func (b *Buses) Dial(ctx context.Context, name string) (transport.Link, error) {
	b.mu.Lock()
	l := b.listeners[name]
	b.mu.Unlock()
	if l == nil {
		return nil, fmt.Errorf("%w %q", ErrNoBus, name)
	}
	dialled, accepted := l.pair()
	select {
	case l.links <- accepted:
		return dialled, nil
	case <-l.closed:
	case <-ctx.Done():
	}
	dialled.Close(transport.CodeCanceled, "")
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	return nil, fmt.Errorf("%w %q", ErrNoBus, name)
}

// Listener accepts links on one bus.
type Listener struct {
	buses *Buses
	name  string
	conf  Config
	links chan transport.Link

	live   liveLinks
	mu     sync.Mutex
	closed chan struct{}
}

var _ transport.Listener = (*Listener)(nil)

func (l *Listener) pair() (dialled, accepted *link) {
	dialled, accepted = newLinks(l.conf.Window, l.conf.MaxStreams, func() { l.live.remove(accepted) })
	dialled.info.Remote, accepted.info.Local = l.Addr(), l.Addr()
	l.live.add(accepted)
	return dialled, accepted
}

// Accept returns the next link.
func (l *Listener) Accept(ctx context.Context) (transport.Link, error) {
	return transport.Next(ctx, l.links, l.closed, func() error { return transport.ErrListenerClosed })
}

// Addr returns the name of the bus.
func (l *Listener) Addr() net.Addr { return Addr(l.name) }

// Close releases the bus and closes the links in the backlog.
func (l *Listener) Close() error {
	l.buses.mu.Lock()
	if l.buses.listeners[l.name] == l {
		delete(l.buses.listeners, l.name)
	}
	l.buses.mu.Unlock()
	l.mu.Lock()
	select {
	case <-l.closed:
	default:
		close(l.closed)
	}
	l.mu.Unlock()
	for {
		select {
		case waiting := <-l.links:
			waiting.Close(transport.CodeShutdown, "")
		default:
			return nil
		}
	}
}

// Wait blocks until all links are closed. If ctx is done first, it closes the remaining links.
func (l *Listener) Wait(ctx context.Context) error { return l.live.wait(ctx) }
