package weida

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/weir-agent/weir/internal/system/freebind"
	"github.com/weir-agent/weir/weida/internal/identity"
	"github.com/weir-agent/weir/weida/internal/localtransport"
	"github.com/weir-agent/weir/weida/internal/message"
	"github.com/weir-agent/weir/weida/internal/redial"
	"github.com/weir-agent/weir/weida/session"
	"github.com/weir-agent/weir/weida/transport"
	"github.com/weir-agent/weir/weida/transport/quictransport"
)

// Runtime holds the state that endpoints share: options, the dialling sockets and the links. They
// are drained and shut down together. It is safe for concurrent use.
type Runtime struct {
	host    *session.Host
	dialler *redial.Dialler

	mu        sync.Mutex
	closed    bool
	listeners map[*Listener]struct{}
}

// NewRuntime returns a new Runtime. Sockets and goroutines are created on demand.
func NewRuntime(opts Options) (*Runtime, error) {
	host, err := session.NewHost(opts)
	if err != nil {
		return nil, err
	}
	return &Runtime{host: host, dialler: redial.NewDialler(host), listeners: make(map[*Listener]struct{})}, nil
}

// SuppressedDuplicates returns the number of duplicate transfers discarded on links that negotiated
// deduplication.
func (rt *Runtime) SuppressedDuplicates() uint64 { return rt.host.Duplicates.Load() }

// Connections returns statistics for the live links, in no particular order.
func (rt *Runtime) Connections() []ConnectionStats { return rt.host.Connections() }

// Drain shuts the runtime down gracefully. It notifies peers so that they can fail over, refuses
// new links and requests with SHUTDOWN, and takes nothing more to send. It then waits up to d in
// total until the peers have read the messages that were sent, including those in outboxes, and until
// this side has read or answered those that have arrived. Finally, it calls Shutdown.
//
// The caller should keep receiving until Drain returns, or first close the endpoints whose messages
// it does not want. Running out of time is not an error; it shows in the returned counts.
func (rt *Runtime) Drain(d time.Duration) (Drained, error) {
	ctx, cancel := context.WithTimeout(context.Background(), max(0, d))
	defer cancel()
	sum := rt.host.Drain(ctx)
	return sum, rt.Shutdown()
}

// Shutdown closes every endpoint and closes every link with SHUTDOWN, aborting transfers in flight.
// It waits for the runtime's goroutines to exit, and up to Options.ShutdownTimeout for its sockets
// to become idle. It is idempotent, and every call waits for shutdown to complete.
func (rt *Runtime) Shutdown() error {
	rt.host.Close()
	rt.mu.Lock()
	rt.closed = true
	listeners := slices.Collect(maps.Keys(rt.listeners))
	rt.mu.Unlock()
	rt.dialler.Close()
	for _, c := range rt.host.Snapshot() {
		c.Link.Close(transport.CodeShutdown, "shutting down")
	}
	ctx, cancel := context.WithTimeout(context.Background(), rt.host.Options.ShutdownTimeout)
	defer cancel()
	var first error
	for _, l := range listeners {
		if err := l.shutdown(ctx); err != nil && first == nil {
			first = err
		}
	}
	if err := rt.dialler.Wait(ctx); err != nil && first == nil {
		first = err
	}
	rt.host.Tasks.Wait()
	return first
}

// Expel closes the accepted links of the peers that match, with REJECTED and the reason. They may dial again.
func (rt *Runtime) Expel(reason string, match func(PeerIdentity) bool) {
	for _, c := range rt.host.Snapshot() {
		if info := c.Link.Info(); !info.Dialled && match(info.Peer) {
			c.Link.Close(transport.CodeRejected, reason)
		}
	}
}

// Listener returns a new Listener with no endpoints or bindings.
func (rt *Runtime) Listener() *Listener {
	l := &Listener{rt: rt, host: rt.host, ns: session.NewNamespace(), bindings: make(map[*Binding]struct{})}
	rt.mu.Lock()
	defer rt.mu.Unlock()
	rt.listeners[l] = struct{}{}
	if rt.closed {
		l.ns.Close()
	}
	return l
}

// Listener is a namespace of endpoints that peers reach through one or more bindings. It is safe
// for concurrent use.
type Listener struct {
	rt   *Runtime
	host *session.Host
	ns   *session.Namespace

	mu       sync.Mutex
	bindings map[*Binding]struct{}
	closed   bool
}

// Binding is an address on which a Listener accepts connections.
type Binding struct {
	listener *Listener
	socket   transport.Listener
	// maxConns and maxPerPeer limit the links in total and per authenticated peer. They are 0
	// if the transport enforces the limits itself.
	maxConns, maxPerPeer int
	// id is the server's fingerprint, on the network.
	id Fingerprint

	mu     sync.Mutex
	conns  map[*session.Conn]struct{}
	peers  map[transport.Identity]int // link count by peer
	closed bool
}

// BindQUIC listens on a UDP address such as "127.0.0.1:7443" or ":7443". Port 0 picks a free port.
func (l *Listener) BindQUIC(addr string, tlsConf ServerTLS) (*Binding, error) {
	udp, err := net.ResolveUDPAddr("udp", addr)
	if err != nil {
		return nil, message.Failed("bind", addr, err)
	}
	conn, err := freebind.ListenUDP(udp)
	if err != nil {
		return nil, message.Failed("bind", addr, err)
	}
	return l.BindPacketConn(conn, tlsConf)
}

// BindPacketConn listens on socket. It takes ownership of socket, even on error.
func (l *Listener) BindPacketConn(socket net.PacketConn, tlsConf ServerTLS) (*Binding, error) {
	addr := socket.LocalAddr().String()
	conf, err := tlsConf.Config()
	if err != nil {
		_ = socket.Close()
		return nil, message.Failed("bind", addr, err)
	}
	o := &l.host.Options
	config := quictransport.ListenConfig{
		Config: o.QUIC(), MaxConnections: o.MaxConnections,
		MaxConnectionsPerPeer: o.MaxConnectionsPerPeer, LinkMemory: o.LinkMemory,
	}
	id, err := tlsConf.Identity.Current()
	if err == nil {
		config.ResetKey, err = id.ResetKey()
	}
	if err != nil {
		_ = socket.Close()
		return nil, message.Failed("bind", addr, err)
	}
	quic, err := quictransport.Listen(socket, conf, config)
	if err != nil {
		return nil, message.Failed("bind", addr, err)
	}
	return l.bind(addr, &Binding{
		listener: l, socket: quic, id: id.Fingerprint(), conns: make(map[*session.Conn]struct{}),
	})
}

// BindInproc listens in-process on the named bus in Options.Buses. The name is 1 to 256 bytes long
// and must not contain control characters, slashes or at signs. Peers dial weida+inproc://bus/path
// and have no identity, since they share the process.
func (l *Listener) BindInproc(bus string) (*Binding, error) {
	if err := identity.CheckBus(bus); err != nil {
		return nil, message.Failed("bind", bus, fmt.Errorf("%w: %w", ErrInvalidAddress, err))
	}
	o := &l.host.Options
	socket, err := o.Buses.Listen(bus, o.Local())
	if err != nil {
		return nil, message.Failed("bind", bus, err)
	}
	return l.bind(bus, &Binding{
		listener: l, socket: socket, maxConns: o.MaxConnections,
		conns: make(map[*session.Conn]struct{}),
	})
}

// BindUnix listens on a Unix socket at path, created with mode 0600 so that only the current user
// can connect. The directory must exist, and the caller is responsible for its permissions. Peers
// dial weida+unix://<percent-encoded path>/path and are identified by their kernel credentials.
func (l *Listener) BindUnix(path string) (*Binding, error) {
	socket, err := localtransport.ListenUnix(path, l.host.Options.Local())
	return l.bindLocal(path, SchemeUnix, socket, err)
}

// BindUnixListener is like BindUnix for a socket that the caller has opened, and whose Accept returns a *net.UnixConn.
// The caller is responsible for its permissions. The binding closes it.
func (l *Listener) BindUnixListener(opened net.Listener) (*Binding, error) {
	socket, err := localtransport.ServeUnix(opened, l.host.Options.Local())
	return l.bindLocal(opened.Addr().String(), SchemeUnix, socket, err)
}

// BindPipe listens on a Windows named pipe that only the current user on this machine can open. The
// name is 1 to 256 bytes long and must not contain backslashes, slashes or at signs. Peers dial
// weida+pipe://name/path and are identified by the OS. On other platforms it returns
// ErrUnsupported.
func (l *Listener) BindPipe(name string) (*Binding, error) {
	if err := identity.CheckPipe(name); err != nil {
		return nil, message.Failed("bind", name, fmt.Errorf("%w: %w", ErrInvalidAddress, err))
	}
	pipe, err := localtransport.ListenPipe(name, l.host.Options.Local())
	return l.bindLocal(name, SchemePipe, pipe, err)
}

// BindTransport listens with a transport that has its own package. Applications call that package
// instead, such as Bind of weida/web. If the transport's listener is an IdentitySource, URL pins its
// key.
func (l *Listener) BindTransport(listen func(*session.Host, *session.Namespace) (transport.Listener, error)) (
	*Binding, error,
) {
	socket, err := listen(l.host, l.ns)
	if err != nil {
		return nil, err
	}
	o := &l.host.Options
	b := &Binding{
		listener: l, socket: socket, maxConns: o.MaxConnections, maxPerPeer: o.MaxConnectionsPerPeer,
		conns: make(map[*session.Conn]struct{}), peers: make(map[transport.Identity]int),
	}
	if source, ok := socket.(IdentitySource); ok {
		if id, err := source.Current(); err == nil { // otherwise no handshake succeeds either
			b.id = id.Fingerprint()
		}
	}
	return l.bind(socket.Addr().String(), b)
}

// bindLocal starts a binding from the result of ListenUnix or ListenPipe.
func (l *Listener) bindLocal(name, scheme string, socket transport.Listener, err error) (*Binding, error) {
	if errors.Is(err, localtransport.ErrUnavailable) {
		err = fmt.Errorf("%w: %s on %s", ErrUnsupported, scheme, runtime.GOOS)
	}
	if err != nil {
		return nil, message.Failed("bind", name, err)
	}
	o := &l.host.Options
	return l.bind(name, &Binding{
		listener: l, socket: socket, maxConns: o.MaxConnections, maxPerPeer: o.MaxConnectionsPerPeer,
		conns: make(map[*session.Conn]struct{}), peers: make(map[transport.Identity]int),
	})
}

// bind starts b, or closes its socket if the listener is closed.
func (l *Listener) bind(addr string, b *Binding) (*Binding, error) {
	l.mu.Lock()
	refused := l.closed || !l.host.Spawn(b.run)
	if !refused {
		l.bindings[b] = struct{}{}
	}
	l.mu.Unlock()
	if refused {
		ctx, cancel := context.WithTimeout(context.Background(), l.host.Options.ShutdownTimeout)
		defer cancel()
		_ = b.socket.Close()
		_ = b.socket.Wait(ctx)
		return nil, message.Failed("bind", addr, ErrClosed)
	}
	return b, nil
}

// run accepts links until the binding is closed.
func (b *Binding) run() {
	host := b.listener.host
	for {
		link, err := b.socket.Accept(context.Background())
		if err != nil {
			return
		}
		if b.full(link.Info().Peer) {
			link.Close(transport.CodeLimitExceeded, "too many connections")
			continue
		}
		var c *session.Conn
		ready := make(chan struct{})
		c, err = host.StartConn(link, b.listener.ns, func() {
			<-ready
			b.removeConn(c)
		})
		if err == nil {
			b.addConn(c)
		}
		close(ready)
	}
}

// full reports whether another link from peer would exceed a limit.
func (b *Binding) full(peer transport.Identity) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.maxConns > 0 && len(b.conns) >= b.maxConns ||
		b.maxPerPeer > 0 && peer.Kind != transport.IdentityNone && b.peers[peer] >= b.maxPerPeer
}

// addConn tracks c for Close, and closes it if the binding is already closed.
func (b *Binding) addConn(c *session.Conn) {
	b.mu.Lock()
	closed := b.closed
	b.conns[c] = struct{}{}
	if b.maxPerPeer > 0 {
		b.peers[c.Link.Info().Peer]++
	}
	b.mu.Unlock()
	if closed {
		c.Link.Close(transport.CodeShutdown, "shutting down")
	}
}

func (b *Binding) removeConn(c *session.Conn) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, known := b.conns[c]; !known {
		return
	}
	delete(b.conns, c)
	if b.maxPerPeer == 0 {
		return
	}
	peer := c.Link.Info().Peer
	if b.peers[peer]--; b.peers[peer] == 0 {
		delete(b.peers, peer)
	}
}

// Addr is the address that peers dial.
func (b *Binding) Addr() net.Addr { return b.socket.Addr() }

// URL returns the address to pass to Connect to reach path. On the network it pins the server's
// fingerprint. If the binding listens on a wildcard address, the caller must replace the host.
func (b *Binding) URL(path string) string {
	a := Address{Carrier: OverInproc, Local: b.Addr().String(), Path: path}
	switch addr := b.Addr().(type) {
	case *net.UnixAddr:
		a.Carrier = OverUnix
	case localtransport.PipeAddr:
		a.Carrier = OverPipe
	case *net.UDPAddr:
		a = Address{Host: addr.IP.String(), Port: uint16(addr.Port), Pinned: true, Pin: b.id, Path: path}
	case *net.TCPAddr:
		a = Address{Carrier: OverWeb, Host: addr.IP.String(), Port: uint16(addr.Port), Path: path}.WithPin(b.id)
	}
	return a.String()
}

// Connections returns the number of links on the binding.
func (b *Binding) Connections() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.conns)
}

// Close closes the binding's links with SHUTDOWN, waits up to Options.ShutdownTimeout for them, and
// releases the address. Endpoints stay reachable through the listener's other bindings. It is
// idempotent.
func (b *Binding) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), b.listener.host.Options.ShutdownTimeout)
	defer cancel()
	b.listener.mu.Lock()
	delete(b.listener.bindings, b)
	b.listener.mu.Unlock()
	return b.shutdown(ctx)
}

func (b *Binding) shutdown(ctx context.Context) error {
	b.mu.Lock()
	b.closed = true
	conns := slices.Collect(maps.Keys(b.conns))
	b.mu.Unlock()
	err := b.socket.Close()
	for _, c := range conns {
		c.Link.Close(transport.CodeShutdown, "shutting down")
	}
	if werr := redial.WaitIdle(ctx, b.socket.Wait); err == nil {
		err = werr
	}
	return err
}

func (l *Listener) allBindings() []*Binding {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Keys(l.bindings))
}

// shutdown closes all bindings and endpoints, and waits for the sockets until ctx is done.
func (l *Listener) shutdown(ctx context.Context) error {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	var first error
	for _, b := range l.allBindings() {
		if err := b.shutdown(ctx); err != nil && first == nil {
			first = err
		}
	}
	l.ns.Close()
	return first
}

// Close closes all bindings and all endpoints of the listener. It is idempotent.
func (l *Listener) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), l.host.Options.ShutdownTimeout)
	defer cancel()
	err := l.shutdown(ctx)
	l.rt.mu.Lock()
	delete(l.rt.listeners, l)
	l.rt.mu.Unlock()
	return err
}
