package httpclient

import (
	"crypto/tls"
	"net"
	"sync"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/internal/flow"
)

// upload follows the bytes of one request, for a flow.Watch. The kernel accepts megabytes at once, so
// it counts what the peer acknowledges. It is safe for concurrent use.
type upload struct {
	monitor sinks.Monitor

	mu   sync.Mutex
	body *Body
	conn net.Conn // nil until the request has one
	read int64    // from conn, at the first poll; -1 before

	offset  int   // of the body at the last poll
	acked   int64 // on conn at the last poll
	end     int64 // bytes written to conn when the body was complete; 0 before
	pending bool  // bytes were on their way at the last poll
}

// begin starts to follow a request.
func (u *upload) begin(b *Body) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.body, u.conn, u.offset, u.pending = b, nil, 0, false
}

// gotConn notes the request's connection.
func (u *upload) gotConn(c net.Conn) {
	if t, ok := c.(*tls.Conn); ok {
		c = t.NetConn()
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.conn, u.read, u.acked, u.end = c, -1, 0, 0
}

// connection returns the connection of the request, or nil if it has had none.
func (u *upload) connection() net.Conn {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.conn
}

// poll is the function of the flow.Watch. Over HTTP/2 other requests share the connection, so bytes
// beyond this request's last do not count.
func (u *upload) poll() (moved, sent bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	link, ok := u.conn.(flow.Link)
	if !ok {
		return false, false
	}
	written, queued, read := link.Counts()
	offset, complete := u.body.position()
	if complete && u.end == 0 {
		u.end = written
	}
	if u.read < 0 {
		u.read = read
	}
	acked := written - queued
	u.monitor.Sent(link, acked)
	sent = complete && acked >= u.end
	moved = (!sent || u.pending) && (offset != u.offset || acked > u.acked && (queued > 0 || complete))
	u.offset, u.acked, u.pending = offset, acked, !sent
	return moved, sent
}

// closeIfSilent closes the connection if nothing has arrived on it while the request waited. HTTP/2
// would otherwise go on using a connection whose peer is gone.
func (u *upload) closeIfSilent() {
	u.mu.Lock()
	defer u.mu.Unlock()
	if link, ok := u.conn.(flow.Link); ok {
		if _, _, read := link.Counts(); read == u.read {
			_ = u.conn.Close() // the connection is being discarded
		}
	}
}
