package localtransport

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/weir-agent/weir/weida/transport"
)

const (
	// handshakeTimeout limits the exchange of a new connection's type byte and token.
	handshakeTimeout = 10 * time.Second
	// maxUnbound limits accepted connections that are not yet bound to a link. Further connections
	// wait in the kernel's backlog.
	maxUnbound = 256
)

// socketListener accepts links on a Unix socket or a named pipe.
type socketListener struct {
	ln     connListener
	conf   Config
	links  chan transport.Link
	slots  chan struct{} // semaphore for unbound connections
	closed chan struct{}
	once   sync.Once
	err    error // result of Close
	live   liveLinks
	tasks  sync.WaitGroup

	mu     sync.Mutex
	tokens map[[tokenBytes]byte]*socketLink
}

var _ transport.Listener = (*socketListener)(nil)

func newListener(ln connListener, conf Config) *socketListener {
	l := &socketListener{
		ln: ln, conf: conf.withDefaults(), links: make(chan transport.Link, backlog),
		slots:  make(chan struct{}, maxUnbound),
		closed: make(chan struct{}), tokens: map[[tokenBytes]byte]*socketLink{},
	}
	l.tasks.Go(l.run)
	return l
}

// run accepts connections until the listener is closed.
func (l *socketListener) run() {
	for {
		select {
		case l.slots <- struct{}{}:
		case <-l.closed:
			return
		}
		nc, err := l.ln.accept()
		if err == nil {
			l.tasks.Go(func() {
				defer func() { <-l.slots }()
				if err := l.bind(nc); err != nil {
					_ = nc.Close()
				}
			})
			continue
		}
		<-l.slots
		select {
		case <-l.closed:
			return
		case <-time.After(acceptRetryDelay): // probably out of file descriptors
		}
	}
}

// acceptRetryDelay is the delay after a failed accept.
const acceptRetryDelay = 10 * time.Millisecond

var errUnbound = errors.New("localtransport: the connection belongs to no link")

// readHead reads a new connection's type and, unless it is a control connection, its token. Closing
// the listener interrupts it.
func (l *socketListener) readHead(nc conn) (kind byte, token [tokenBytes]byte, err error) {
	read := make(chan struct{})
	var interrupt sync.WaitGroup
	interrupt.Go(func() {
		select {
		case <-l.closed:
			_ = nc.SetReadDeadline(time.Unix(1, 0)) // fails only if closed
		case <-read:
		}
	})
	var head [1]byte
	if _, err = io.ReadFull(nc, head[:]); err == nil && head[0] != openControl {
		_, err = io.ReadFull(nc, token[:])
	}
	close(read)
	interrupt.Wait() // a deadline set any later would break the bound connection
	return head[0], token, err
}

// bind attaches a connection to a new or existing link.
func (l *socketListener) bind(nc conn) error {
	if err := nc.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return err
	}
	kind, token, err := l.readHead(nc)
	if err != nil {
		return err
	}
	peer, err := nc.peer()
	if err != nil {
		return err
	}
	if kind == openControl {
		return l.acceptControl(nc, peer)
	}
	l.mu.Lock()
	link := l.tokens[token]
	bound := link != nil && samePeer(link.info.Peer, peer)
	l.mu.Unlock()
	if !bound {
		return errUnbound
	}
	if err := nc.SetDeadline(time.Time{}); err != nil {
		return err
	}
	switch kind {
	case openTransfer:
		link.admit(nc)
	case openReverse:
		link.park(nc)
	default:
		return errUnbound
	}
	return nil
}

// samePeer reports whether a connection's credentials match its link's, ignoring the group.
func samePeer(link, other transport.Identity) bool {
	link.GID = other.GID
	return link == other
}

// acceptControl creates a link from a control connection.
func (l *socketListener) acceptControl(nc conn, peer transport.Identity) error {
	info := transport.Info{Peer: peer, Local: l.Addr()}
	var link *socketLink
	link = newSocketLink(nc, info, l.conf, func() {
		l.mu.Lock()
		delete(l.tokens, link.token)
		l.mu.Unlock()
		l.live.remove(link)
	})
	_, _ = rand.Read(link.token[:]) // never fails
	// Register the token before sending it: the peer may use it immediately.
	l.mu.Lock()
	l.tokens[link.token] = link
	l.mu.Unlock()
	l.live.add(link)
	_, err := nc.Write(link.token[:])
	if err == nil {
		err = nc.SetDeadline(time.Time{})
	}
	if err != nil {
		link.Close(transport.CodeInternal, "")
		return err
	}
	link.start()
	select {
	case l.links <- link:
	case <-link.done:
	case <-l.closed:
		link.Close(transport.CodeShutdown, "")
	}
	return nil
}

// Accept returns the next link.
func (l *socketListener) Accept(ctx context.Context) (transport.Link, error) {
	return transport.Next(ctx, l.links, l.closed, func() error { return transport.ErrListenerClosed })
}

// Addr returns the socket path or pipe name.
func (l *socketListener) Addr() net.Addr { return l.ln.Addr() }

// Close removes the socket or pipe and closes the links in the backlog. Accepted links stay open,
// but their dialling side can no longer open streams.
func (l *socketListener) Close() error {
	l.once.Do(func() {
		close(l.closed)
		l.err = l.ln.Close()
		l.tasks.Wait()
		for {
			select {
			case waiting := <-l.links:
				waiting.Close(transport.CodeShutdown, "")
				continue
			default:
			}
			return
		}
	})
	return l.err
}

// Wait blocks until all links are closed. If ctx is done first, it closes the remaining links.
func (l *socketListener) Wait(ctx context.Context) error { return l.live.wait(ctx) }

// dial establishes a link that opens its connections with connect.
func dial(ctx context.Context, connect func(context.Context) (conn, error), conf Config) (transport.Link, error) {
	nc, err := connect(ctx)
	if err != nil {
		return nil, err
	}
	conf = conf.withDefaults()
	l, err := handshake(ctx, nc, conf)
	if err != nil {
		_ = nc.Close()
		if ctx.Err() != nil {
			err = ctx.Err()
		}
		return nil, err
	}
	l.connect = connect
	l.start()
	for range conf.MaxParked {
		l.spawn(l.keepParked)
	}
	return l, nil
}

// handshake makes nc a control connection and reads the link's token from it.
func handshake(ctx context.Context, nc conn, conf Config) (*socketLink, error) {
	unhook := context.AfterFunc(ctx, func() { _ = nc.SetDeadline(time.Unix(1, 0)) }) // fails only if closed
	defer unhook()
	peer, err := nc.peer()
	if err != nil {
		return nil, err
	}
	if err := nc.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return nil, err
	}
	l := newSocketLink(nc, transport.Info{Peer: peer, Remote: nc.RemoteAddr(), Dialled: true}, conf,
		func() {})
	if _, err := nc.Write([]byte{openControl}); err != nil {
		return nil, err
	}
	if _, err := io.ReadFull(nc, l.token[:]); err != nil {
		return nil, err
	}
	if !unhook() {
		return nil, ctx.Err()
	}
	return l, nc.SetDeadline(time.Time{})
}
