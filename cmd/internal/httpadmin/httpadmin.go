// Package httpadmin serves a daemon's admin API over HTTP: read-only on a TCP address, and with
// full rights on a Unix socket that only the daemon's user can open.
//
// Peers cannot make it hold more than MaxConnections plus MaxSocketConnections descriptors; see
// connLimiter.
package httpadmin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/system/listeners"
	"github.com/weir-agent/weir/internal/system/tcplisten"
	"github.com/weir-agent/weir/internal/system/unixsocket"
)

// Settings is the [admin] section.
type Settings struct {
	Listen               string // empty disables TCP
	Hosts                []string
	Socket               string
	MaxConnections       int
	MaxSocketConnections int
	// AnyHost lists the paths that are served under every host name. The program sets it.
	AnyHost []string

	// isListenGiven is true if the user has set Listen. Monitors then expect this daemon there, and no other.
	isListenGiven bool
}

// Declare declares the settings. listen is the default address, and pages describes what is served
// there.
func (o *Settings) Declare(s *setting.Section, listen, pages string) {
	s.Text("listen", &o.Listen, listen,
		"host:port that serves "+pages+", all read-only. If it is set and in use, the daemon does not start. Empty: "+
			"disabled.").Short("admin", "")
	s.Texts("hosts", &o.Hosts, nil, "Host names that admin.listen accepts besides IP addresses, localhost and this "+
		"machine's name. This prevents DNS rebinding.")
	s.Text("socket", &o.Socket, "", "Path of the admin socket, mode 0600. Empty: admin.sock in the data directory.")
	s.Int("max_connections", &o.MaxConnections, 64, "Maximum connections to admin.listen. At the limit, a new "+
		"connection replaces the connection that has been idle longest.").Between(1, 1<<16)
	s.Int("max_socket_connections", &o.MaxSocketConnections, 64,
		"Like max_connections, but for admin.socket.").Between(1, 1<<16)
}

// Check validates the addresses.
func (o *Settings) Check(l *setting.Loader) {
	o.isListenGiven = l.Origin("admin.listen") != ""
	if err := unixsocket.CheckPath(o.Socket); err != nil {
		l.Add("admin.socket", "%w", err)
	}
	if o.Listen != "" {
		_, _, err := net.SplitHostPort(o.Listen)
		l.If(err != nil, "admin.listen", "%q is not host:port, like 127.0.0.1:9185", o.Listen)
	}
}

// Server is an admin server.
type Server struct {
	tcp, unix     net.Listener
	public, local *http.Server
}

const (
	headerTimeout   = 5 * time.Second
	responseTimeout = 30 * time.Second
	idleTimeout     = 30 * time.Second
	maxHeader       = 16 << 10
)

// New listens on both addresses. It calls handler once for each, with local set for the Unix
// socket. Requests on the socket have no time limit: only the owner can send them, and some take time in
// proportion to the stored data, like a backup.
func New(o Settings, handler func(local bool) http.Handler, log *slog.Logger) (*Server, error) {
	server := func(h http.Handler, maxConnections int) *http.Server {
		return &http.Server{
			Handler: h, ReadHeaderTimeout: headerTimeout, IdleTimeout: idleTimeout,
			MaxHeaderBytes: maxHeader, ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug),
			ConnState: newConnLimiter(maxConnections).onConnState,
		}
	}
	s := &Server{
		public: server(sameOriginOnly(handler(false), allowedHosts(o.Hosts), o.AnyHost), o.MaxConnections),
		local:  server(handler(true), o.MaxSocketConnections),
	}
	s.public.ReadTimeout = responseTimeout
	s.public.WriteTimeout = responseTimeout
	if o.Listen != "" {
		tcp, err := tcplisten.Listen(o.Listen)
		if err == nil {
			s.tcp = listeners.New(tcp)
		}
		if errors.Is(err, syscall.EADDRINUSE) && !o.isListenGiven { // Another daemon may have the default.
			log.Warn("the status page is disabled because its address is in use: choose another with --admin",
				"address", o.Listen)
			err = nil
		}
		if err != nil {
			return nil, fmt.Errorf("admin.listen: %w: choose another address with --admin", err)
		}
	}
	unix, err := unixsocket.Serve(o.Socket)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("admin.socket: %w", err), s.Close())
	}
	s.unix = listeners.New(unix)
	return s, nil
}

// Addr returns the TCP address, or "" if there is none.
func (s *Server) Addr() string {
	if s.tcp == nil {
		return ""
	}
	return s.tcp.Addr().String()
}

// Listeners returns what the server listens on, and still owns.
func (s *Server) Listeners() []net.Listener {
	if s.tcp == nil {
		return []net.Listener{s.unix}
	}
	return []net.Listener{s.unix, s.tcp}
}

// Serve handles requests until Shutdown. It returns the first listener error.
func (s *Server) Serve() error {
	errs := make(chan error, 2)
	n := 1
	go func() { errs <- s.local.Serve(s.unix) }()
	if s.tcp != nil {
		n++
		go func() { errs <- s.public.Serve(s.tcp) }()
	}
	var first error
	for range n {
		if err := <-errs; !errors.Is(err, http.ErrServerClosed) && first == nil {
			first = fmt.Errorf("admin: %w", err)
		}
	}
	return first
}

// Shutdown stops the server and waits for in-flight requests until ctx is done.
func (s *Server) Shutdown(ctx context.Context) error {
	return errors.Join(s.local.Shutdown(ctx), s.public.Shutdown(ctx), s.Close())
}

// Close stops listening without waiting for in-flight requests.
func (s *Server) Close() error {
	var errs []error
	for _, l := range []net.Listener{s.tcp, s.unix} {
		if l == nil {
			continue
		}
		if err := l.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// allowedHosts returns the set of localhost, this machine's host name and the names in more.
func allowedHosts(more []string) map[string]bool {
	all := map[string]bool{"localhost": true}
	if own, err := os.Hostname(); err == nil {
		all[strings.ToLower(own)] = true
	}
	for _, name := range more {
		all[strings.ToLower(name)] = true
	}
	return all
}

// sameOriginOnly rejects requests that another website could make a browser send: cross-origin
// requests, and requests for a host name that is not in names (DNS rebinding), unless their path is
// in anyHost.
func sameOriginOnly(next http.Handler, names map[string]bool, anyHost []string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := (&url.URL{Host: r.Host}).Hostname()
		if net.ParseIP(host) == nil && !names[strings.ToLower(host)] && !slices.Contains(anyHost, r.URL.Path) {
			Text(w, http.StatusMisdirectedRequest,
				"unknown host name: use an IP address, localhost, or a name in admin.hosts\n")
			return
		}
		if origin := r.Header.Get("Origin"); origin != "" {
			if u, err := url.Parse(origin); err != nil || u.Host != r.Host {
				Text(w, http.StatusForbidden, "cross-origin requests are not allowed\n")
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

// JSON responds with v. Write errors are ignored, since they mean the client is gone.
func JSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	_ = enc.Encode(v)
}

// Text responds with plain text. Write errors are ignored, since they mean the client is gone.
func Text(w http.ResponseWriter, status int, body string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_, _ = w.Write([]byte(body))
}
