package redial

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"runtime"
	"slices"
	"sync"

	"github.com/weir-agent/weir/weida/internal/identity"
	"github.com/weir-agent/weir/weida/internal/localtransport"
	"github.com/weir-agent/weir/weida/internal/message"
	"github.com/weir-agent/weir/weida/internal/rotation"
	"github.com/weir-agent/weir/weida/session"
	"github.com/weir-agent/weir/weida/transport"
)

// identityKey is a dialled address together with its TLS configuration.
type identityKey struct {
	carrier   identity.Carrier
	authority string
	trust     [sha256.Size]byte
	identity  identity.Fingerprint
	pinned    bool
	pin       identity.Fingerprint
}

// identityEntry is the peer found at an identityKey and the number of live links to it.
type identityEntry struct {
	peer identity.Fingerprint
	live int
}

// identityTable ensures that live links with the same address and TLS configuration all reach the
// same key (docs/weida/protocol.md, "Identities"). An entry is removed when its last link closes.
type identityTable struct {
	mu   sync.Mutex
	live map[identityKey]*identityEntry
}

// admit records a link, or fails if a live link for key reached a different peer.
func (b *identityTable) admit(key identityKey, peer identity.Fingerprint) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	e := b.live[key]
	if e == nil {
		e = &identityEntry{peer: peer}
		b.live[key] = e
	}
	if e.peer != peer {
		return &identity.UntrustedError{
			Fingerprint: peer,
			Err:         fmt.Errorf("already connected to %v at this address", e.peer),
		}
	}
	e.live++
	return nil
}

func (b *identityTable) release(key identityKey) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if e := b.live[key]; e != nil {
		if e.live--; e.live == 0 {
			delete(b.live, key)
		}
	}
}

// Dialler dials links. QUIC links share a socket, until one of them has to be dialled again.
type Dialler struct {
	host       *session.Host
	identities identityTable

	mu     sync.Mutex
	closed bool
	peers  map[*Peers]struct{}
	quic   *socket
	// retired has the earlier sockets that still have links.
	retired map[*socket]struct{}
}

// NewDialler returns a dialler for h. Its socket is opened on first use.
func NewDialler(h *session.Host) *Dialler {
	return &Dialler{
		host: h, peers: make(map[*Peers]struct{}), retired: make(map[*socket]struct{}),
		identities: identityTable{live: make(map[identityKey]*identityEntry)},
	}
}

// Close closes every peer set with SHUTDOWN. Sets created afterwards start out closed.
func (d *Dialler) Close() {
	d.mu.Lock()
	d.closed = true
	peers := slices.Collect(maps.Keys(d.peers))
	d.mu.Unlock()
	for _, p := range peers {
		p.Close(transport.CodeShutdown, "shutting down")
	}
}

// WaitIdle waits for a socket to become idle. Timing out is not an error during shutdown.
func WaitIdle(ctx context.Context, wait func(context.Context) error) error {
	if err := wait(ctx); err != nil && ctx.Err() == nil {
		return err
	}
	return nil
}

// dial connects to a on behalf of s and completes negotiation. ctx bounds both steps.
func (d *Dialler) dial(ctx context.Context, a identity.Address, s *Peers) (*session.Conn, error) {
	if a.Carrier != identity.OverQUIC && a.Carrier != identity.OverWeb {
		link, err := d.dialLocal(ctx, a)
		if err != nil {
			return nil, err
		}
		return d.negotiate(ctx, link, s.Namespace, nil)
	}
	link, err := d.dialLink(ctx, a, s)
	if err != nil {
		return nil, err
	}
	return d.admit(ctx, link, a, s)
}

// admit takes ownership of a link to the remote address a, checks its peer's key, and completes negotiation.
func (d *Dialler) admit(ctx context.Context, link transport.Link, a identity.Address, s *Peers) (*session.Conn, error) {
	key := identityKey{
		carrier: a.Carrier, authority: a.Authority(), trust: s.tlsConf.Trust.Digest(), pinned: a.Pinned, pin: a.Pin,
	}
	if s.tlsConf.Identity != nil {
		if id, err := s.tlsConf.Identity.Current(); err == nil {
			key.identity = id.Fingerprint()
		}
	}
	peer, _ := link.Info().Peer.Fingerprint() // a remote server always has one
	if err := d.identities.admit(key, peer); err != nil {
		link.Close(transport.CodeCanceled, "another peer answered")
		return nil, err
	}
	return d.negotiate(ctx, link, s.Namespace, func() { d.identities.release(key) })
}

// negotiate takes ownership of a dialled link and waits for negotiation to complete. If ended is
// not nil, it is called once when the link closes.
func (d *Dialler) negotiate(ctx context.Context, link transport.Link, ns *session.Namespace, ended func()) (
	*session.Conn, error,
) {
	c, err := d.host.StartConn(link, ns, ended)
	if err != nil {
		if ended != nil {
			ended()
		}
		return nil, err
	}
	if err := c.Negotiated(ctx); err != nil {
		link.Close(transport.CodeCanceled, "gave up waiting")
		return nil, err
	}
	return c, nil
}

// dialLocal dials within the machine. A missing listener is reported as
// CausePeerClosed.
func (d *Dialler) dialLocal(ctx context.Context, a identity.Address) (transport.Link, error) {
	var link transport.Link
	var err error
	switch a.Carrier {
	case identity.OverUnix:
		link, err = localtransport.DialUnix(ctx, a.Local, d.host.Options.Local())
	case identity.OverInproc:
		link, err = d.host.Options.Buses.Dial(ctx, a.Local)
	case identity.OverPipe:
		link, err = localtransport.DialPipe(ctx, a.Local, d.host.Options.Local())
	case identity.OverQUIC, identity.OverWeb: // not local
	}
	if errors.Is(err, localtransport.ErrUnavailable) {
		return nil, fmt.Errorf("%w: %s on %s", message.ErrUnsupported, a.Carrier.Scheme(), runtime.GOOS)
	}
	if err != nil && ctx.Err() == nil {
		err = &message.ConnectionLostError{Cause: message.CausePeerClosed, Err: err}
	}
	return link, err
}

// dialLink dials a remote address. Over QUIC, it races the addresses of the host.
func (d *Dialler) dialLink(ctx context.Context, a identity.Address, s *Peers) (transport.Link, error) {
	conf, err := s.tlsConf.Config(a)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", message.ErrTLS, err)
	}
	if a.Carrier == identity.OverWeb {
		if d.host.Options.DialWeb == nil {
			return nil, fmt.Errorf("%w: set Options.DialWeb to web.Dial, of package weida/web", message.ErrUnsupported)
		}
		turn := s.flows.get(a).turn
		s.flows.set(a, flow{turn: turn + 1})
		link, err := d.host.Options.DialWeb(rotation.WithTurn(ctx, turn), d.host, a, conf)
		return link, message.Outcome(err)
	}
	return d.dialQUIC(ctx, a, s, conf)
}

// resolve returns the addresses to try for a host, at least one.
func (d *Dialler) resolve(ctx context.Context, host string) ([]netip.Addr, error) {
	if ip, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{ip}, nil
	}
	addrs, err := d.host.Options.Resolver(ctx, host)
	if err != nil {
		return nil, fmt.Errorf("resolve %s: %w", host, err)
	}
	if len(addrs) == 0 {
		return nil, fmt.Errorf("resolve %s: %w: no address", host, message.ErrTransport)
	}
	return interleave(addrs)[:min(len(addrs), d.host.Options.MaxResolvedAddresses)], nil
}
