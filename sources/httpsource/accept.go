package httpsource

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"syscall"
	"time"

	"github.com/weir-agent/weir/internal/format/storedhttp"
)

// acceptPause is the delay after an Accept that has failed for a while only, as when no descriptor is free.
const acceptPause = 100 * time.Millisecond

// accept serves the connections of l until l fails or the source stops.
func (s *Source) accept(l net.Listener) error {
	for {
		conn, err := l.Accept()
		errno, _ := errors.AsType[syscall.Errno](err)
		switch {
		case err == nil:
			s.admitConnection(conn)
		case s.stopping.Err() != nil:
			return nil
		case errno.Temporary():
			time.Sleep(acceptPause)
		default:
			return fmt.Errorf("%s: %w", s.section, err)
		}
	}
}

// admitConnection responds with 503 to a connection over the limit, unless it can replace another.
func (s *Source) admitConnection(conn net.Conn) {
	if s.conns.count() >= s.set.MaxConnections {
		s.conns.makeRoom()
	}
	c := &connection{Conn: conn, stopping: s.stopping.Done()}
	c.server = s.newServer(c)
	if !s.conns.add(c, s.set.MaxConnections) {
		s.refuseConnection(conn)
		return
	}
	var secure *tls.Config
	if s.set.CertFile != "" {
		secure = &tls.Config{GetConfigForClient: s.tlsConfig}
	}
	go c.serve(secure)
}

func (s *Source) newServer(c *connection) *http.Server {
	server := &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if c.isPriming {
				return
			}
			c.noteRequest(r)
			if r.ProtoMajor == 1 {
				s.serveHTTP1(c, w, r)
			} else {
				s.serve(w, r)
			}
		}),
		ReadTimeout: s.set.Timeout, WriteTimeout: 2 * s.set.Timeout,
		IdleTimeout: idleTimeout, MaxHeaderBytes: 2 * storedhttp.MaxHeadBytes,
		ConnState: c.noteState, ErrorLog: log.New(handshakeErrors{s}, "", 0), Protocols: new(http.Protocols),
		ConnContext: func(ctx context.Context, _ net.Conn) context.Context {
			return withLocalUser(context.WithValue(ctx, connectionKey{}, c), c.Conn)
		},
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams: maxStreams, MaxReceiveBufferPerConnection: receiveWindowBytes,
			MaxReadFrameSize: firstBodyBytes,
		},
	}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetHTTP2(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	return server
}

const busyResponse = "HTTP/1.1 503 Service Unavailable\r\nRetry-After: 1\r\nConnection: close\r\nContent-Length: " +
	"0\r\n\r\n"

func (s *Source) refuseConnection(conn net.Conn) {
	defer conn.Close()
	if s.stopping.Err() != nil {
		return
	}
	s.count.busy.Add(1)
	s.report(Refusal{
		Status: http.StatusServiceUnavailable, Peer: conn.RemoteAddr().String(),
		Reason: fmt.Sprintf("all %d connections of %s.max_connections are open", s.set.MaxConnections, s.section),
	})
	speaksHTTP1 := s.section != otlpSection // a gRPC client would blame the protocol, and not the load
	// The socket buffer of a new connection is empty, so this does not block.
	if speaksHTTP1 && conn.SetWriteDeadline(time.Now().Add(100*time.Millisecond)) == nil {
		_, _ = io.WriteString(conn, busyResponse) // best effort
	}
}
