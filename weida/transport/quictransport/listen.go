package quictransport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"

	quic "github.com/quic-go/quic-go"

	"github.com/weir-agent/weir/weida/transport"
)

const (
	// maxHandshakes limits a listener's concurrent handshakes, not counting established links.
	// Further handshakes are refused.
	maxHandshakes = 256
	// retryThreshold is the number of concurrent handshakes at which new peers must validate their
	// address with a Retry. That costs the peer a round trip and needs no state on this side.
	retryThreshold = 32
	// The nth metered link gets an nth of the shared streams of each kind, where n stops at sharingLinks.
	// There is one shared stream per bytesPerStream of LinkMemory.
	minSharedStreams, bytesPerStream, sharingLinks = 4096, 24 << 10, 128
)

var errTooManyHandshakes = errors.New("too many handshakes in progress")

// ListenConfig extends Config with listener settings. The zero value selects the defaults.
type ListenConfig struct {
	Config
	// MaxConnections limits the listener's concurrent links. An excess link is closed with
	// LIMIT_EXCEEDED after its handshake, so that the peer can tell overload from refusal. 0 means
	// DefaultMaxConnections.
	MaxConnections int
	// MaxConnectionsPerPeer is like MaxConnections, but per client key. It does not apply to
	// anonymous peers. 0 means DefaultMaxConnectionsPerPeer.
	MaxConnectionsPerPeer int
	// ResetKey is the secret key for stateless resets. If it is the same after a restart, peers of
	// the previous process learn that their links are gone as soon as they send more than a
	// keep-alive. If it is nil, a random key is used and those peers time out instead.
	ResetKey *[32]byte
	// LinkMemory is the budget of all metered links, in bytes. Above 96 MiB, it raises their stream limits.
	LinkMemory int
}

// Listener accepts links on one socket.
type Listener struct {
	endpoint   *endpoint
	listener   *quic.Listener
	config     ListenConfig
	handshakes atomic.Int64
	accepted   chan transport.Link // links waiting for Accept; capacity MaxConnections
	closed     chan struct{}
	loop       sync.WaitGroup

	mu      sync.Mutex
	links   int
	perPeer map[transport.Fingerprint]int
}

var _ transport.Listener = (*Listener)(nil)

// Listen accepts links on conn. It takes ownership of conn even if it fails. conf must have a
// certificate, and it controls client authentication. Listen uses a copy of conf with the ALPN
// token, minimum version and session tickets overridden.
func Listen(conn net.PacketConn, conf *tls.Config, config ListenConfig) (*Listener, error) {
	config.Config = config.Config.withDefaults()
	config.MaxConnections = orDefault(config.MaxConnections, DefaultMaxConnections)
	config.MaxConnectionsPerPeer = orDefault(config.MaxConnectionsPerPeer, DefaultMaxConnectionsPerPeer)
	l := &Listener{
		endpoint: newEndpoint(conn, config.ResetKey),
		config:   config,
		accepted: make(chan transport.Link, config.MaxConnections),
		closed:   make(chan struct{}),
		perPeer:  make(map[transport.Fingerprint]int),
	}
	l.endpoint.tr.ConnContext = l.beginHandshake
	l.endpoint.tr.VerifySourceAddress = func(net.Addr) bool { return l.handshakes.Load() >= retryThreshold }
	first := config.quicConfig(false)
	if config.Metered {
		first.GetConfigForClient = l.limitStreams
	}
	listener, err := l.endpoint.tr.Listen(reportingRefusals(config.linkTLS(conf)), first)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("quictransport: listen: %w", err), l.endpoint.tr.Close(), conn.Close())
	}
	l.listener = listener
	l.loop.Go(l.run)
	return l, nil
}

// limitStreams returns the configuration of a new metered link. One packet can open all of a link's
// streams before the meter sees it, so only the limits bound what many links can do at once.
func (l *Listener) limitStreams(*quic.ClientInfo) (*quic.Config, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.config.Config
	nth := min(l.links+int(l.handshakes.Load())+1, sharingLinks)
	share := max(minSharedStreams, l.config.LinkMemory/bytesPerStream) / nth
	c.MaxBidiStreams, c.MaxUniStreams = min(c.MaxBidiStreams, share), min(c.MaxUniStreams, share)
	return c.quicConfig(false), nil
}

// beginHandshake counts a new handshake, or refuses it at the limit.
func (l *Listener) beginHandshake(ctx context.Context, _ *quic.ClientInfo) (context.Context, error) {
	if l.handshakes.Add(1) > maxHandshakes {
		l.handshakes.Add(-1)
		return nil, errTooManyHandshakes
	}
	h := &handshake{}
	h.end = sync.OnceFunc(func() { l.handshakes.Add(-1) })
	context.AfterFunc(ctx, h.end)
	return context.WithValue(ctx, handshakeKey{}, h), nil
}

// handshake is a handshake in progress. end is called when it succeeds or fails, and is idempotent.
type handshake struct{ end func() }

type handshakeKey struct{}

// run accepts established connections until the listener is closed.
func (l *Listener) run() {
	for {
		conn, err := l.listener.Accept(context.Background())
		if err != nil {
			return
		}
		if h, ok := conn.Context().Value(handshakeKey{}).(*handshake); ok {
			h.end()
		}
		l.admit(conn)
	}
}

// admit queues conn for Accept, or closes it if a limit is reached.
func (l *Listener) admit(conn *quic.Conn) {
	if !l.endpoint.add() {
		// CloseWithError always returns nil.
		_ = conn.CloseWithError(quic.ApplicationErrorCode(transport.CodeShutdown), "shutting down")
		return
	}
	peer := peerIdentity(conn)
	if reason := l.reserve(peer); reason != "" {
		_ = conn.CloseWithError(quic.ApplicationErrorCode(transport.CodeLimitExceeded), reason)
		l.endpoint.remove()
		return
	}
	link := newLink(l.endpoint, conn, false, l.config.Config, func() { l.release(peer) })
	select {
	case l.accepted <- link:
	default:
		// The backlog is full, because links that closed before Accept still occupy it.
		link.Close(transport.CodeLimitExceeded, "too many connections")
	}
}

// reserve counts a link from peer against the limits. It returns a close reason if a limit is
// reached, and "" otherwise.
func (l *Listener) reserve(peer transport.Identity) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.links >= l.config.MaxConnections {
		return "too many connections"
	}
	if key, ok := peer.Fingerprint(); ok {
		if l.perPeer[key] >= l.config.MaxConnectionsPerPeer {
			return "too many connections from this peer"
		}
		l.perPeer[key]++
	}
	l.links++
	return ""
}

// release undoes reserve.
func (l *Listener) release(peer transport.Identity) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.links--
	if key, ok := peer.Fingerprint(); ok {
		if l.perPeer[key]--; l.perPeer[key] == 0 {
			delete(l.perPeer, key)
		}
	}
}

// Accept returns the next link that completed its handshake and is within the limits.
func (l *Listener) Accept(ctx context.Context) (transport.Link, error) {
	return transport.Next(ctx, l.accepted, l.closed, func() error { return transport.ErrListenerClosed })
}

// Dial is like Dialler.Dial, but uses the listener's socket. The link does not count against the listener's
// limits, and Wait waits for it too.
func (l *Listener) Dial(ctx context.Context, addr net.Addr, conf *tls.Config) (transport.Link, error) {
	d := Dialler{endpoint: l.endpoint, config: l.config.Config, quic: l.config.quicConfig(true)}
	return d.Dial(ctx, addr, conf)
}

// Addr returns the socket's local address.
func (l *Listener) Addr() net.Addr { return l.endpoint.tr.Conn.LocalAddr() }

// Close stops accepting, refuses handshakes in progress, and closes the links in the backlog with
// SHUTDOWN. Accepted links stay open. It is idempotent.
func (l *Listener) Close() error {
	if !l.endpoint.markClosed() {
		return nil
	}
	close(l.closed)
	err := l.listener.Close()
	l.loop.Wait()
	for {
		select {
		case link := <-l.accepted:
			link.Close(transport.CodeShutdown, "shutting down")
		default:
			return err
		}
	}
}

// Wait blocks until all accepted links are closed, then closes the socket.
func (l *Listener) Wait(ctx context.Context) error { return l.endpoint.wait(ctx) }
