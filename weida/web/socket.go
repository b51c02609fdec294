package web

import (
	"context"
	"crypto/tls"
	"net"
	"sync"
	"time"

	"github.com/coder/websocket"

	"github.com/weir-agent/weir/weida/transport"
)

// socket is a TCP connection that can gather writes. TLS and WebSocket cut a write into pieces of 4 to
// 16 KiB, each of which would cost a system call.
type socket struct {
	net.Conn
	closed func() // if not nil, called once by Close
	once   sync.Once

	mu       sync.Mutex
	gathered *[]byte // not nil during gather
}

var gatherBuffers = sync.Pool{New: func() any { return new([]byte) }}

func (s *socket) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gathered == nil {
		return s.Conn.Write(p)
	}
	*s.gathered = append(*s.gathered, p...)
	return len(p), nil
}

// gather sends all that write writes at once. Only one goroutine may call it at a time.
func (s *socket) gather(write func() error) error {
	buf := gatherBuffers.Get().(*[]byte)
	defer gatherBuffers.Put(buf)
	*buf = (*buf)[:0]
	s.mu.Lock()
	s.gathered = buf
	s.mu.Unlock()
	err := write()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gathered = nil; err == nil {
		_, err = s.Conn.Write(*buf)
	}
	return err
}

func (s *socket) Close() error {
	if s.closed != nil {
		s.once.Do(s.closed)
	}
	return s.Conn.Close()
}

// tunnel is the byte stream inside a WebSocket.
type tunnel struct {
	net.Conn // the WebSocket's binary messages, or TLS over them
	ws       *websocket.Conn
	socket   *socket
	farewell sync.Once
	writing  sync.Mutex // keeps the farewell out of a gathered write, which it would fail
}

func newTunnel(ws *websocket.Conn, s *socket) *tunnel {
	return &tunnel{Conn: websocket.NetConn(context.Background(), ws, websocket.MessageBinary), ws: ws, socket: s}
}

func (t *tunnel) Write(p []byte) (n int, err error) {
	t.writing.Lock()
	defer t.writing.Unlock()
	err = t.socket.gather(func() error {
		n, err = t.Conn.Write(p)
		return err
	})
	return n, err
}

// farewellTimeout limits the closing handshake of a WebSocket.
const farewellTimeout = time.Second

// Close hangs up. The link has its own farewell, but a browser reports an error without that of WebSocket.
func (t *tunnel) Close() error {
	t.farewell.Do(func() {
		if t.ws.Subprotocol() == protocolPlain && t.socket.SetDeadline(time.Now().Add(farewellTimeout)) == nil {
			t.writing.Lock()
			defer t.writing.Unlock()
			_ = t.ws.Close(websocket.StatusNormalClosure, "") // the peer may be gone
		}
	})
	err := t.socket.Close()
	_ = t.ws.CloseNow() // it only frees memory
	return err
}

// secure runs TLS inside the tunnel and returns the peer's identity. side is tls.Client or tls.Server.
func (t *tunnel) secure(side func(net.Conn, *tls.Config) *tls.Conn, conf *tls.Config) (transport.Identity, error) {
	conf = conf.Clone()
	conf.NextProtos, conf.MinVersion = []string{protocolTLS}, tls.VersionTLS13
	conf.SessionTicketsDisabled, conf.DynamicRecordSizingDisabled = true, true
	conn := side(t.Conn, conf)
	if err := conn.Handshake(); err != nil {
		return transport.Identity{}, err
	}
	t.Conn = conn
	if certs := conn.ConnectionState().PeerCertificates; len(certs) > 0 {
		return transport.KeyIdentity(transport.CertificateFingerprint(certs[0])), nil
	}
	return transport.Identity{}, nil
}

func (t *tunnel) info() transport.Info {
	return transport.Info{Local: t.socket.LocalAddr(), Remote: t.socket.RemoteAddr()}
}
