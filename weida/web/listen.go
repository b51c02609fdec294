package web

import (
	"cmp"
	"container/list"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/coder/websocket"

	"github.com/weir-agent/weir/internal/system/tcplisten"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/internal/message"
	"github.com/weir-agent/weir/weida/session"
	"github.com/weir-agent/weir/weida/transport"
	"github.com/weir-agent/weir/weida/web/internal/mux"
)

const (
	// maxHandshakes limits the connections that are not yet links. A further one replaces the oldest,
	// so that idle connections cannot keep others out.
	maxHandshakes = 512
	// maxHeaderBytes limits the header of an HTTP request or response.
	maxHeaderBytes = 32 << 10
)

// Bind listens on a TCP address such as ":443" and serves the endpoints of l there. Port 0 picks a
// free port. tlsConf means the same as for BindQUIC, and its ClientTrust also lists the accepted
// tokens; see TokenFingerprint. The limits are those of l's runtime.
func Bind(l *weida.Listener, addr string, tlsConf weida.ServerTLS, o Options) (*weida.Binding, error) {
	return l.BindTransport(func(host *session.Host, ns *session.Namespace) (transport.Listener, error) {
		s, err := listen(host, ns, addr, tlsConf, o)
		if err != nil {
			return nil, message.Failed("bind", addr, err)
		}
		return s, nil
	})
}

// server is the HTTP server of a binding. It implements transport.Listener.
type server struct {
	host     *session.Host
	ns       *session.Namespace
	identity weida.IdentitySource
	trusts   func(weida.Fingerprint) bool // nil if anybody may connect
	inner    *tls.Config
	origins  map[string]bool
	log      *slog.Logger
	tcp      net.Listener
	http     *http.Server
	accepted chan transport.Link
	closed   chan struct{}
	release  func()         // closes the UDP socket, if there is one
	tasks    sync.WaitGroup // the HTTP server, and one for each open socket

	mu         sync.Mutex
	stopped    bool
	logged     time.Time                   // of the last refusal in the log
	sockets    map[io.Closer]*list.Element // the element of handshakes, or nil once it is a link
	handshakes list.List                   // of *handshake, oldest first
}

// handshake is a socket that must become a link in time.
type handshake struct {
	socket  io.Closer
	timeout *time.Timer
}

type socketKey struct{}

func listen(host *session.Host, ns *session.Namespace, addr string, conf weida.ServerTLS, o Options) (*server, error) {
	s := &server{
		host: host, ns: ns, identity: conf.Identity, trusts: tokenCheck(conf), accepted: make(chan transport.Link),
		closed: make(chan struct{}), sockets: make(map[io.Closer]*list.Element), log: cmp.Or(o.Log, host.Options.Log),
	}
	s.release = func() {}
	err := o.Check()
	if err != nil {
		return nil, err
	}
	s.origins, _ = o.origins() // checked above
	if s.inner, err = conf.Config(); err != nil {
		return nil, err
	}
	if verify := s.inner.VerifyConnection; verify != nil { // a client without a key may have a token
		s.inner.ClientAuth = tls.RequestClientCert
		s.inner.VerifyConnection = func(state tls.ConnectionState) error {
			if len(state.PeerCertificates) == 0 {
				return nil
			}
			return verify(state)
		}
	}
	if o.Certificate == nil {
		o.Certificate = conf.Identity
	}
	outer, err := weida.ServerTLS{Identity: o.Certificate}.Config()
	if err != nil {
		return nil, err
	}
	// A browser would ask its user for a certificate, and many proxies speak only TLS 1.2.
	outer.ClientAuth, outer.MinVersion = tls.NoClientCert, tls.VersionTLS12
	if o.Listen == nil {
		o.Listen = tcplisten.Listen
	}
	if s.tcp, err = o.Listen(addr); err != nil {
		return nil, err
	}
	if o.WebTransport {
		if err := s.listenWebTransport(outer); err != nil {
			return nil, errors.Join(fmt.Errorf("WebTransport: %w", err), s.tcp.Close())
		}
	}
	var sockets net.Listener = tracking{s.tcp, s}
	if !o.Plain {
		// A browser opens only six connections of HTTP/1.1 to a host, and each event stream would keep one.
		outer = outer.Clone()
		outer.NextProtos = []string{"h2", "http/1.1"}
		sockets = tls.NewListener(sockets, outer)
	}
	s.http = &http.Server{
		Handler: s, MaxHeaderBytes: maxHeaderBytes, IdleTimeout: handshakeTimeout(&host.Options),
		HTTP2: &http.HTTP2Config{ // no request has a body
			MaxConcurrentStreams: 100, MaxReadFrameSize: 16 << 10, MaxReceiveBufferPerConnection: 64 << 10,
			WriteByteTimeout: linkConfig(&host.Options, false).IdleTimeout,
		},
		ErrorLog: slog.NewLogLogger(s.log.Handler(), slog.LevelDebug),
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			if secured, ok := c.(*tls.Conn); ok {
				c = secured.NetConn()
			}
			return context.WithValue(ctx, socketKey{}, c)
		},
	}
	s.tasks.Go(func() { _ = s.http.Serve(sockets) }) // until Close
	return s, nil
}

// tracking is a listener whose connections are the server's sockets.
type tracking struct {
	net.Listener
	server *server
}

func (t tracking) Accept() (net.Conn, error) {
	conn, err := t.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := &socket{Conn: conn}
	c.closed = func() { t.server.forget(c) }
	t.server.track(c)
	return c, nil
}

// track starts the handshake of c, a new socket.
func (s *server) track(c io.Closer) {
	s.mu.Lock()
	s.tasks.Add(1)
	timeout := time.AfterFunc(handshakeTimeout(&s.host.Options), func() { _ = c.Close() }) // its reader notices
	s.sockets[c] = s.handshakes.PushBack(&handshake{c, timeout})
	var dropped io.Closer
	if s.stopped {
		dropped = c
	} else if s.handshakes.Len() > maxHandshakes {
		dropped = s.handshakes.Front().Value.(*handshake).socket
	}
	s.mu.Unlock()
	if dropped != nil {
		s.establish(dropped) // so that the next socket drops another
		_ = dropped.Close()  // its reader notices
	}
}

// establish ends the handshake of c.
func (s *server) establish(c io.Closer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e := s.sockets[c]; e != nil {
		s.handshakes.Remove(e).(*handshake).timeout.Stop()
		s.sockets[c] = nil
	}
}

// forget is called once c is closed.
func (s *server) forget(c io.Closer) {
	s.establish(c)
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.sockets, c)
	s.tasks.Done()
}

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Connection", "close") // a socket has one handshake
	path, events := strings.CutPrefix(r.URL.Path, eventsPath+"/")
	switch {
	case !s.admitOrigin(w, r):
	case events:
		s.serveEvents(w, r, "/"+path)
	case r.URL.Path == socketPath:
		s.serveSocket(w, r)
	default:
		http.Error(w, "this is a weida server; its WebSocket is at "+socketPath, http.StatusNotFound)
	}
}

// admitOrigin reports whether r comes from a listed page or from no page, and otherwise refuses it.
func (s *server) admitOrigin(w http.ResponseWriter, r *http.Request) bool {
	origin := r.Header.Get("Origin")
	if origin == "" || s.origins["*"] || s.origins[strings.ToLower(origin)] {
		return true
	}
	s.refuse(w, r, http.StatusForbidden,
		fmt.Errorf("pages from %.100q may not connect: add that to the server's origins", origin))
	return false
}

func (s *server) refuse(w http.ResponseWriter, r *http.Request, status int, err error) {
	s.logRefusal(r, err)
	http.Error(w, err.Error(), status)
}

func (s *server) logRefusal(r *http.Request, err error) {
	s.mu.Lock()
	due := time.Since(s.logged) >= time.Second
	if due {
		s.logged = time.Now()
	}
	s.mu.Unlock()
	if due {
		s.log.Warn("a web connection was refused", "remote", r.RemoteAddr, "error", transport.CloseText(err.Error()))
	}
}

// serveSocket turns a request into a link.
func (s *server) serveSocket(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Upgrade") == "" {
		s.refuse(w, r, http.StatusUpgradeRequired,
			errors.New("this is not a WebSocket request; a proxy must pass the Upgrade and Connection headers"))
		return
	}
	ws, err := websocket.Accept(w, r, &websocket.AcceptOptions{
		Subprotocols:       []string{protocolTLS, protocolPlain},
		InsecureSkipVerify: true, // ServeHTTP has checked the origin
	})
	if err != nil {
		s.logRefusal(r, err)
		return
	}
	t := newTunnel(ws, r.Context().Value(socketKey{}).(*socket))
	link, err := s.handshake(t)
	if err != nil {
		s.logRefusal(r, err)
		_ = t.Close() // the first error says more
		return
	}
	s.establish(t.socket)
	s.offer(link)
}

func (s *server) handshake(t *tunnel) (*mux.Link, error) {
	var key transport.Identity
	switch t.ws.Subprotocol() {
	case protocolPlain:
	case protocolTLS:
		var err error
		if key, err = t.secure(tls.Server, s.inner); err != nil {
			var refusal interface{ RefusedAt(net.Addr) }
			if errors.As(err, &refusal) {
				refusal.RefusedAt(t.socket.RemoteAddr())
			}
			// Wait for the peer to hang up, since unread data would reset the connection and discard
			// the alert. The handshake's timeout bounds this.
			_, _ = io.CopyN(io.Discard, t.socket, maxHeaderBytes)
			return nil, err
		}
	default:
		err := fmt.Errorf("the WebSocket subprotocol must be %s or %s", protocolPlain, protocolTLS)
		_ = t.ws.Close(websocket.StatusPolicyViolation, err.Error()) // the first error says more
		return nil, err
	}
	return mux.Accept(t, linkConfig(&s.host.Options, false), t.info(), func(token string) (transport.Identity, error) {
		if key.Kind == transport.IdentityKey {
			return key, nil
		}
		return s.admit(token)
	})
}

// admit identifies a peer that has no key. Its errors are for the peer to read.
func (s *server) admit(token string) (transport.Identity, error) {
	f := TokenFingerprint(token)
	switch {
	case token == "" && s.trusts == nil:
		return transport.Identity{}, nil
	case token == "":
		return transport.Identity{}, errors.New("this server admits only known clients: present a key or a token")
	case len(token) < minTokenBytes || len(token) > mux.MaxTokenBytes:
		return transport.Identity{}, fmt.Errorf("a token must be %d to %d bytes long", minTokenBytes, mux.MaxTokenBytes)
	case s.trusts != nil && !s.trusts(f):
		return transport.Identity{}, fmt.Errorf("this token is not trusted: add %v to the server's clients", f)
	}
	return transport.KeyIdentity(f), nil
}

// tokenCheck returns what decides about the fingerprint of a token, or nil if anybody may connect.
func tokenCheck(conf weida.ServerTLS) func(weida.Fingerprint) bool {
	switch {
	case conf.Gate != nil:
		return func(f weida.Fingerprint) bool { return conf.Gate.Admit(f, nil) == nil }
	case conf.ClientTrust != nil:
		return func(f weida.Fingerprint) bool { return conf.ClientTrust.WithPins(f).Equal(*conf.ClientTrust) }
	}
	return nil
}

// offer passes a link to Accept.
func (s *server) offer(link transport.Link) {
	select {
	case s.accepted <- link:
	case <-s.closed:
		link.Close(transport.CodeShutdown, "shutting down")
	}
}

func (s *server) Accept(ctx context.Context) (transport.Link, error) {
	return transport.Next(ctx, s.accepted, s.closed, func() error { return transport.ErrListenerClosed })
}

func (s *server) Addr() net.Addr { return s.tcp.Addr() }

// Current returns the identity that Binding.URL pins.
func (s *server) Current() (*weida.Identity, error) { return s.identity.Current() }

func (s *server) Close() error {
	s.mu.Lock()
	again := s.stopped
	s.stopped = true
	s.mu.Unlock()
	if again {
		return nil
	}
	close(s.closed)
	err := s.tcp.Close()
	s.drop(false)
	// Connections of HTTP/2 then end with their last response. Wait waits for that.
	atOnce, cancel := context.WithCancel(context.Background())
	cancel()
	_ = s.http.Shutdown(atOnce)
	return err
}

// drop closes the sockets that are in their handshake, or all of them.
func (s *server) drop(all bool) {
	var dropped []io.Closer
	s.mu.Lock()
	for c, handshake := range s.sockets {
		if all || handshake != nil {
			dropped = append(dropped, c)
		}
	}
	s.mu.Unlock()
	for _, c := range dropped {
		_ = c.Close() // its reader notices
	}
}

func (s *server) Wait(ctx context.Context) error {
	keep := context.AfterFunc(ctx, func() { s.drop(true) })
	s.tasks.Wait()
	s.release()
	if keep() {
		return nil
	}
	return ctx.Err()
}
