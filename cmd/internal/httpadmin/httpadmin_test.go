package httpadmin

import (
	"bufio"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// serve starts a server with a limit on its connections. Its /wait handler sends on entered and then
// blocks until release is closed.
func serve(t *testing.T, limit int) (s *Server, entered, release chan struct{}) {
	t.Helper()
	entered, release = make(chan struct{}), make(chan struct{})
	routes := func(bool) http.Handler {
		mux := http.NewServeMux()
		mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { Text(w, http.StatusOK, "here") })
		mux.HandleFunc("/wait", func(http.ResponseWriter, *http.Request) {
			entered <- struct{}{}
			<-release
		})
		return mux
	}
	s, err := New(Settings{
		Listen: "127.0.0.1:0", Socket: filepath.Join(t.TempDir(), "s"), MaxConnections: limit, MaxSocketConnections: 2,
	}, routes, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	serveErr := make(chan error, 1)
	go func() { serveErr <- s.Serve() }()
	t.Cleanup(func() {
		if err := s.Shutdown(t.Context()); err != nil && t.Context().Err() == nil {
			t.Error(err)
		}
		if err := <-serveErr; err != nil {
			t.Error(err)
		}
	})
	return s, entered, release
}

// conn is one connection to a server.
type conn struct {
	t *testing.T
	net.Conn
	r *bufio.Reader
}

func dial(t *testing.T, s *Server) *conn {
	t.Helper()
	c, err := net.Dial("tcp", s.Addr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() }) // the server may have closed it
	if err := c.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	return &conn{t, c, bufio.NewReader(c)}
}

func (c *conn) get(path string) {
	c.t.Helper()
	if _, err := io.WriteString(c, "GET "+path+" HTTP/1.1\r\nHost: localhost\r\n\r\n"); err != nil {
		c.t.Fatal(err)
	}
}

func (c *conn) wantResponse() {
	c.t.Helper()
	resp, err := http.ReadResponse(c.r, nil)
	if err != nil {
		c.t.Fatal(err)
	}
	if body, err := io.ReadAll(resp.Body); err != nil || resp.StatusCode != http.StatusOK {
		c.t.Errorf("%s, %q, %v", resp.Status, body, err)
	}
}

func (c *conn) wantClosed() {
	c.t.Helper()
	if b, err := c.r.ReadByte(); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		c.t.Errorf("read %q, %v from a connection that should be closed", b, err)
	}
}

// A connection over the limit evicts the one that has been idle longest. If all others are active,
// the new one is closed.
func TestLongestIdleConnectionIsEvicted(t *testing.T) {
	s, entered, release := serve(t, 2)
	first, second := dial(t, s), dial(t, s)
	third := dial(t, s)
	first.wantClosed()
	for _, c := range []*conn{second, third} {
		c.get("/wait")
		<-entered
	}
	dial(t, s).wantClosed()
	close(release)
	second.wantResponse()
	third.wantResponse()
}

// Another website is rejected, whatever host name it uses for this machine.
func TestForeignHostsAndOriginsAreRejected(t *testing.T) {
	s, _, _ := serve(t, 64) // a connection may count as active for a while after its response
	for name, tc := range map[string]struct {
		host, origin string
		want         int
	}{
		"address":              {"", "", http.StatusOK},
		"localhost":            {"localhost:80", "", http.StatusOK},
		"IPv6":                 {"[::1]:80", "", http.StatusOK},
		"own page":             {"localhost:80", "http://localhost:80", http.StatusOK},
		"another name":         {"evil.example", "", http.StatusMisdirectedRequest},
		"page of another host": {"", "https://evil.example", http.StatusForbidden},
		"page of another port": {"localhost:80", "http://localhost:81", http.StatusForbidden},
		"page without origin":  {"", "null", http.StatusForbidden},
	} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+s.Addr(), nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Host = tc.host
		if tc.origin != "" {
			req.Header.Set("Origin", tc.origin)
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != tc.want {
			t.Errorf("%s: %s, want %d", name, resp.Status, tc.want)
		}
	}
	http.DefaultClient.CloseIdleConnections()
}
