package httpsource

import (
	"crypto/tls"
	"net"
	"net/http"
	"sync"
	"time"
)

// phase says what a connection is doing.
//
//	unused, idle  → receiving  a byte arrives, unless the connection is known to use HTTP/2
//	receiving     → unused     the TLS handshake has ended
//	any           → active     net/http has read a whole header, or the preface of HTTP/2
//	active        → idle       the last response is written
//
// net/http has no state for receiving. Options.Timeout and idleTimeout limit that phase.
type phase int

const (
	unused phase = iota
	receiving
	active
	idle
)

// connection is an accepted connection. Each has its own http.Server, because net/http sends GOAWAY only to all
// connections of a server at once.
type connection struct {
	net.Conn
	server   *http.Server
	stopping <-chan struct{} // closed when the source begins to stop
	onClose  func(*connection)
	isClosed sync.Once

	readDeadline, writeDeadline lazyDeadline

	// These belong to the goroutine that serves HTTP/1; see pollers.
	streak    int    // consecutive ordinary requests that were stored
	backoff   int    // consecutive stays with a poller that were too short
	unread    []byte // is read before the socket
	isPriming bool   // net/http has not finished the primer

	mu        sync.Mutex // also held to replace Conn, and to use it from a goroutine that does not serve it
	phase     phase
	since     time.Time // when it became unused or idle, or last received an HTTP/2 frame
	wasIdle   bool      // it has finished a request, or the preface of HTTP/2
	isHTTP1   bool      // it has sent a request of HTTP/1
	wasClosed bool
	proof     proof
}

// connectionKey is the context key for the connection of a request.
type connectionKey struct{}

func connectionOf(r *http.Request) *connection {
	return r.Context().Value(connectionKey{}).(*connection)
}

// serve starts serving c, and returns after the TLS handshake. secure is nil for no TLS.
func (c *connection) serve(secure *tls.Config) {
	var conn net.Conn = c
	if secure != nil {
		conn = c.handshake(secure)
	}
	l := &singleListener{conn: conn, addr: c.LocalAddr()}
	_ = c.server.Serve(l) // returns at the second Accept, and leaves the connection open
	if l.conn != nil {    // the server was shut down before the first
		c.Close()
	}
}

// handshake returns the connection for net/http, which also reports a failed handshake.
func (c *connection) handshake(secure *tls.Config) net.Conn {
	conn := tls.Server(c, secure)
	_ = c.SetDeadline(time.Now().Add(c.server.ReadTimeout)) // fails only if c is closed
	if conn.Handshake() != nil {
		return conn
	}
	_ = c.SetDeadline(time.Time{})
	c.mu.Lock()
	c.phase = unused
	c.since = time.Now()
	c.mu.Unlock()
	if conn.ConnectionState().NegotiatedProtocol == "h2" {
		return conn // net/http needs this very type
	}
	return decrypted{conn, c}
}

// decrypted reports the bytes that TLS had buffered, such as those that came with the end of the handshake.
type decrypted struct {
	*tls.Conn
	raw *connection
}

func (d decrypted) Read(p []byte) (int, error) {
	n, err := d.Conn.Read(p)
	d.raw.noteRead(n)
	return n, err
}

func (c *connection) Read(p []byte) (int, error) {
	if len(c.unread) > 0 {
		n := copy(p, c.unread)
		c.unread = c.unread[n:]
		if len(c.unread) == 0 {
			c.unread = nil
		}
		return n, nil
	}
	n, err := c.readSocket(p)
	c.noteRead(n)
	return n, err
}

func (c *connection) Write(p []byte) (int, error) {
	if c.isPriming {
		return len(p), nil
	}
	return c.writeSocket(p)
}

func (c *connection) noteRead(n int) {
	if n == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.phase == active:
	case c.isHTTP2Locked(): // the bytes may be a PING, which no request follows
		c.since = time.Now()
	default:
		if c.phase != receiving {
			c.proof.noteRequest(c.phase == unused)
		}
		c.phase = receiving
	}
}

// noteState is the http.Server.ConnState hook.
func (c *connection) noteState(_ net.Conn, to http.ConnState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isPriming {
		c.isPriming = to != http.StateIdle
		return
	}
	switch to {
	case http.StateActive:
		c.phase = active
	case http.StateIdle:
		c.phase = idle
		c.since = time.Now()
		endsPreface := !c.wasIdle && !c.isHTTP1
		c.wasIdle = true
		if endsPreface && c.isStopping() { // noteStop did not know the protocol
			go c.shutDown()
		}
	}
}

// activate notes a request that a poller has read. It returns false if c is closed, and so cannot get a response.
func (c *connection) activate() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.phase = active
	return !c.wasClosed
}

func (c *connection) noteRequest(r *http.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isHTTP1 = r.ProtoMajor == 1
	c.proof.noteRequest(false) // noteRead misses a stream of HTTP/2, and a pipelined request
}

// isHTTP2Locked reports whether c is known to use HTTP/2. Only its preface makes a connection idle without a request.
func (c *connection) isHTTP2Locked() bool { return c.wasIdle && !c.isHTTP1 }

// idleSince returns false if a request is in progress.
func (c *connection) idleSince() (since time.Time, isIdle bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	// A poller reads nothing while it waits for a sync. That matters only if the wait is long enough for an eviction.
	socket, isPolled := c.Conn.(interface{ hasInput() bool })
	if isPolled && time.Since(c.since) >= minIdle && socket.hasInput() {
		return c.since, false
	}
	return c.since, c.phase == unused || c.phase == idle
}

// evict ends a connection that is idle or unverified. It reports whether c stays open for now, to send GOAWAY.
func (c *connection) evict() (lingers bool) {
	c.mu.Lock()
	lingers = c.isHTTP2Locked() && c.phase == idle
	c.proof.isEvicted = !lingers
	c.mu.Unlock()
	if lingers {
		go c.shutDown()
	} else {
		c.Close()
	}
	return lingers
}

// Close closes the socket at once.
func (c *connection) Close() error {
	c.mu.Lock()
	c.wasClosed = true
	err := c.Conn.Close()
	c.mu.Unlock()
	c.isClosed.Do(func() { c.onClose(c) })
	return err
}

// singleListener hands one connection to an http.Server.
type singleListener struct {
	conn net.Conn // nil once it is accepted
	addr net.Addr
}

func (l *singleListener) Accept() (net.Conn, error) {
	conn := l.conn
	l.conn = nil
	if conn == nil {
		return nil, net.ErrClosed
	}
	return conn, nil
}

func (l *singleListener) Close() error   { return nil }
func (l *singleListener) Addr() net.Addr { return l.addr }
