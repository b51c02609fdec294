package sinktest

import (
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/relay"
)

// bufferBytes is the proxy's socket receive buffer. While the proxy is stalled, a sink can write
// this much plus its own send buffer.
const bufferBytes = 64 << 10

// Proxy sits between a sink and its server, so that a test can stall the traffic to the server or
// cut the connections.
type Proxy struct {
	Gate
	// Address is the proxy's listen address.
	Address string

	streams relay.Streams
	loseIn  atomic.Int64 // if positive, that many reads from the server later the connection is cut
	rate    atomic.Int64 // if positive, the bytes per second that reach the server
}

// NewProxy starts a loopback proxy that runs until the test ends. network and target are passed to
// net.Dial.
func NewProxy(t testing.TB, network, target string) *Proxy {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &Proxy{Address: l.Addr().String()}
	p.streams = relay.Streams{Network: network, Server: target, ToServer: p.toServer, ToClient: p.toClient}
	var serving sync.WaitGroup
	serving.Go(func() { p.streams.Serve(l) })
	t.Cleanup(func() {
		l.Close()
		serving.Wait()
	})
	return p
}

// Cut closes every connection.
func (p *Proxy) Cut() { p.streams.Cut() }

func (p *Proxy) toServer(server, client net.Conn) {
	if tcp, ok := client.(*net.TCPConn); ok {
		_ = tcp.SetReadBuffer(bufferBytes) // by default the kernel buffers megabytes before a write blocks
	}
	_, _ = io.Copy(gatedConn{server, p}, client) // returns when either side closes
}

func (p *Proxy) toClient(client, server net.Conn) { _, _ = io.Copy(answers{client, p}, server) }

// answers writes to the client, unless the answer is to be lost.
type answers struct {
	client io.Writer
	p      *Proxy
}

func (a answers) Write(b []byte) (int, error) {
	if a.p.loseIn.Add(-1) == 0 {
		return 0, net.ErrClosed
	}
	return a.client.Write(b)
}

// gatedConn blocks writes while the proxy is stalled.
type gatedConn struct {
	net.Conn
	p *Proxy
}

func (h gatedConn) Write(b []byte) (int, error) {
	h.p.Pass()
	if rate := h.p.rate.Load(); rate > 0 {
		time.Sleep(time.Duration(len(b)) * time.Second / time.Duration(rate))
	}
	return h.Conn.Write(b)
}

// ReadFrom ensures that io.Copy does not bypass Write.
func (h gatedConn) ReadFrom(r io.Reader) (int64, error) {
	return io.Copy(struct{ io.Writer }{h}, r)
}
