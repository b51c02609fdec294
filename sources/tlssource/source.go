// Package tlssource accepts remote producers. They use the Unix socket's protocol over TCP with
// mutual TLS 1.3 (docs/spec/wire.md, "Over the network").
//
// This package is not promised to other programs: see docs/reference/compatibility.md.
//
// It terminates TLS and passes each connection to the ingest server through a socket pair, so all
// producers share the same framing, acks, limits and memory budget.
//
// # Resource limits
//
// At most Options.MaxConnections connections are open. About a quarter of them may be handshaking,
// each for up to Options.Timeout. A connection uses three file descriptors and two 16 KiB buffers,
// plus the buffers of crypto/tls.
package tlssource

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-agent/weir/ingest"
	"github.com/weir-agent/weir/internal/setting/secret"
	"github.com/weir-agent/weir/internal/system/listeners"
	"github.com/weir-agent/weir/internal/system/tcplisten"
)

// Server serves producer connections; *ingest.Server implements it.
type Server interface {
	// Attach serves an authorized connection and eventually closes it.
	Attach(nc *net.UnixConn, owner ingest.Owner)
}

// Source listens for remote producers. It is safe for concurrent use.
type Source struct {
	opts   Options
	certs  *secret.Live[*tls.Config]
	server Server
	l      net.Listener
	// refused is called when accepting or authenticating a connection fails.
	refused func(peer string, err error)

	Refused atomic.Uint64 // number of refused connections

	mu         sync.Mutex
	open       map[net.Conn]struct{} // guarded by mu
	handshakes int                   // handshakes in progress; guarded by mu
	closed     bool                  // guarded by mu
	wg         sync.WaitGroup
}

// New validates opts, reads the TLS files and starts listening; Run accepts connections. refused,
// if not nil, is called when accepting or authenticating a connection fails.
func New(opts Options, server Server, refused func(peer string, err error)) (*Source, error) {
	if err := opts.complete().Err(); err != nil {
		return nil, err
	}
	if refused == nil {
		refused = func(string, error) {}
	}
	s := &Source{opts: opts, server: server, refused: refused, open: map[net.Conn]struct{}{}}
	s.certs = opts.files().Follow()
	if _, err := s.config(); err != nil {
		return nil, err
	}
	l, err := tcplisten.Listen(opts.Listen)
	if err != nil {
		return nil, fmt.Errorf("listener.tls.listen: %w", err)
	}
	s.l = listeners.New(l)
	return s, nil
}

// Addr returns the listen address.
func (s *Source) Addr() net.Addr { return s.l.Addr() }

// Listeners returns what the source listens on, and still owns. weir's own monitoring calls it.
func (s *Source) Listeners() []net.Listener { return []net.Listener{s.l} }

// config follows the TLS files, so that changes apply to the next connection.
func (s *Source) config() (*tls.Config, error) {
	conf, err := s.certs.Get()
	if err != nil {
		return nil, fmt.Errorf("listener.tls.%w", err)
	}
	conf = conf.Clone()
	conf.MinVersion = tls.VersionTLS13
	conf.ClientAuth = tls.RequireAnyClientCert // verified by authorize, which also handles pinned keys
	// A session ticket would arrive before the first reply, and a resumed session would skip
	// verification.
	conf.SessionTicketsDisabled = true
	roots := conf.RootCAs
	conf.VerifyConnection = func(st tls.ConnectionState) error { return s.opts.authorize(st.PeerCertificates, roots) }
	return conf, nil
}

// pin returns the fingerprint of leaf's key, and whether Clients lists it.
func (o *Options) pin(leaf *x509.Certificate) (pin string, listed bool) {
	key := sha256.Sum256(leaf.RawSubjectPublicKeyInfo)
	pin = pinPrefix + hex.EncodeToString(key[:])
	return pin, slices.ContainsFunc(o.Clients, func(c string) bool { return isPin(c) && strings.EqualFold(c, pin) })
}

// authorize returns an error if the owner of chain[0] may not push.
func (o *Options) authorize(chain []*x509.Certificate, roots *x509.CertPool) error {
	leaf := chain[0]
	pin, pinned := o.pin(leaf)
	if pinned {
		return nil
	}
	who := fmt.Sprintf("%q with the key %s", leaf.Subject.CommonName, pin)
	if roots == nil {
		return fmt.Errorf("%s is not listed in listener.tls.clients", who)
	}
	opts := x509.VerifyOptions{
		Roots: roots, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	for _, c := range chain[1:] {
		opts.Intermediates.AddCert(c)
	}
	if _, err := leaf.Verify(opts); err != nil {
		return fmt.Errorf("the certificate of %s: %w", who, err)
	}
	names := append([]string{leaf.Subject.CommonName}, leaf.DNSNames...)
	for _, uri := range leaf.URIs {
		names = append(names, uri.String())
	}
	names = slices.DeleteFunc(names, isPin) // only the key itself may match a pin
	if len(o.Clients) > 0 && !slices.ContainsFunc(names, func(n string) bool { return slices.Contains(o.Clients, n) }) {
		return fmt.Errorf("%s is not listed in listener.tls.clients", who)
	}
	return nil
}

// acceptPause is the delay after a failed Accept.
const acceptPause = 100 * time.Millisecond

// Run accepts connections until ctx is canceled, then waits for them to close. Attached connections
// close when their Server shuts down.
func (s *Source) Run(ctx context.Context) error {
	defer context.AfterFunc(ctx, func() { _ = s.l.Close() })() // unblocks Accept
	for {
		nc, err := s.l.Accept()
		switch {
		case err == nil:
			s.admit(nc)
		case ctx.Err() != nil:
			s.wg.Wait()
			return nil
		case errors.Is(err, net.ErrClosed):
			return fmt.Errorf("listener.tls: accept: %w", err)
		default:
			s.refused("", err)
			select {
			case <-time.After(acceptPause):
			case <-ctx.Done():
			}
		}
	}
}

func (s *Source) admit(nc net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || len(s.open) >= s.opts.MaxConnections || s.handshakes > s.opts.MaxConnections/4 {
		s.Refused.Add(1)
		nc.Close()
		return
	}
	s.open[nc] = struct{}{}
	s.handshakes++
	s.wg.Go(func() {
		s.serve(nc)
		nc.Close()
		s.mu.Lock()
		delete(s.open, nc)
		s.mu.Unlock()
	})
}

// serve authenticates a peer and relays its traffic until the connection closes.
func (s *Source) serve(nc net.Conn) {
	outer, err := s.handshake(nc)
	s.mu.Lock()
	s.handshakes--
	s.mu.Unlock()
	if err == nil {
		var inner, theirs *net.UnixConn
		if inner, theirs, err = socketPair(); err == nil {
			s.server.Attach(theirs, s.ownerOf(outer.ConnectionState().PeerCertificates[0]))
			relay(outer, inner, s.opts.Timeout)
			return
		}
	}
	s.Refused.Add(1)
	s.refused(nc.RemoteAddr().String(), err)
	linger(nc)
}

// linger gives a refused peer time to read the TLS alert. With TLS 1.3 the peer may already be
// writing, and closing a connection with unread data would reset it.
func linger(nc net.Conn) {
	if tcp, ok := nc.(*net.TCPConn); !ok || tcp.CloseWrite() != nil ||
		nc.SetReadDeadline(time.Now().Add(lingerTimeout)) != nil {
		return
	}
	_, _ = io.CopyBuffer(writerOnly{io.Discard}, nc, make([]byte, relayBytes)) // nc is closed next, whatever the result
}

func (s *Source) handshake(nc net.Conn) (*tls.Conn, error) {
	conf, err := s.config()
	if err != nil {
		return nil, err
	}
	outer := tls.Server(nc, conf)
	if err := nc.SetDeadline(time.Now().Add(s.opts.Timeout)); err != nil {
		return nil, err
	}
	if err := outer.Handshake(); err != nil {
		return nil, err
	}
	return outer, nc.SetDeadline(time.Time{})
}

// socketPair returns two connected Unix sockets.
func socketPair() (a, b *net.UnixConn, err error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err != nil {
		return nil, nil, fmt.Errorf("create a socket pair: %w", err)
	}
	var ends [2]*net.UnixConn
	for i, fd := range fds {
		unix.CloseOnExec(fd)
		f := os.NewFile(uintptr(fd), "tls")
		nc, e := net.FileConn(f) // duplicates the descriptor
		err = errors.Join(err, e, f.Close())
		if e == nil {
			ends[i] = nc.(*net.UnixConn)
		}
	}
	if err != nil {
		for _, end := range ends {
			if end != nil {
				end.Close()
			}
		}
		return nil, nil, err
	}
	return ends[0], ends[1], nil
}

// relayBytes is the buffer size for each direction: one TLS record.
const relayBytes = 16 << 10

// relay copies data between the peer and the ingest server until either side closes. It disconnects
// a peer that does not read for longer than stall.
func relay(outer *tls.Conn, inner *net.UnixConn, stall time.Duration) {
	var up sync.WaitGroup
	up.Go(func() {
		// An error on either side ends this direction. Frames already relayed still get replies.
		_, _ = io.CopyBuffer(writerOnly{inner}, outer, make([]byte, relayBytes))
		_ = inner.CloseWrite()
	})
	buf := make([]byte, relayBytes)
	for {
		n, err := inner.Read(buf)
		if n > 0 {
			if outer.SetWriteDeadline(time.Now().Add(stall)) != nil {
				break
			}
			if _, err := outer.Write(buf[:n]); err != nil {
				break
			}
		}
		if err != nil {
			break
		}
	}
	// The server has sent its last reply. Give the peer, which may still be writing, time to read
	// it.
	if outer.CloseWrite() == nil {
		_ = outer.SetReadDeadline(time.Now().Add(lingerTimeout))
		up.Wait()
	}
	outer.Close()
	inner.Close()
	up.Wait()
}

// lingerTimeout is how long a peer has to read the last reply before its connection is reset.
const lingerTimeout = time.Second

// writerOnly hides ReadFrom, so that io.CopyBuffer uses the buffer it is given.
type writerOnly struct{ io.Writer }

// Close stops listening and closes the remaining connections.
func (s *Source) Close() error {
	s.mu.Lock()
	s.closed = true
	open := make([]net.Conn, 0, len(s.open))
	for nc := range s.open {
		open = append(open, nc)
	}
	s.mu.Unlock()
	err := s.l.Close()
	if errors.Is(err, net.ErrClosed) {
		err = nil
	}
	for _, nc := range open {
		nc.Close()
	}
	s.wg.Wait()
	return err
}
