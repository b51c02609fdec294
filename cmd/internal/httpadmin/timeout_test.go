package httpadmin

import (
	"bufio"
	"io"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// pipeListener accepts the connections that are sent to it.
type pipeListener chan net.Conn

func (l pipeListener) Accept() (net.Conn, error) {
	c, open := <-l
	if !open {
		return nil, net.ErrClosed
	}
	return c, nil
}

func (l pipeListener) Close() error {
	close(l)
	return nil
}

func (pipeListener) Addr() net.Addr { return &net.UnixAddr{} }

// slowEcho reads the request and responds after an hour of virtual time.
func slowEcho(w http.ResponseWriter, r *http.Request) {
	time.Sleep(time.Hour)
	if body, err := io.ReadAll(r.Body); err == nil {
		Text(w, http.StatusOK, string(body))
	}
}

// echoes reports whether server returns a body that is larger than its buffers.
func echoes(t *testing.T, server *http.Server) bool {
	listener := make(pipeListener)
	go func() { _ = server.Serve(listener) }() // ends with Close
	defer server.Close()
	client, accepted := net.Pipe()
	defer client.Close()
	listener <- accepted

	body := strings.Repeat("x", 64<<10)
	req, err := http.NewRequest(http.MethodPost, "http://localhost/", strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	if err := req.Write(client); err != nil {
		return false
	}
	resp, err := http.ReadResponse(bufio.NewReader(client), req)
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	got, err := io.ReadAll(resp.Body)
	return err == nil && string(got) == body
}

func TestOnlyRequestsOnTheSocketHaveNoTimeLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		settings := Settings{Socket: filepath.Join(t.TempDir(), "s"), MaxConnections: 1, MaxSocketConnections: 1}
		routes := func(bool) http.Handler { return http.HandlerFunc(slowEcho) }
		s, err := New(settings, routes, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		if !echoes(t, s.local) {
			t.Error("a long request on the socket was cut off")
		}
		if echoes(t, s.public) {
			t.Error("a long request on the port was not cut off")
		}
	})
}
