package httpsource

import (
	"crypto/tls"
	"net"
	"net/http"
	"sync"
	"time"
)

// minIdle is how long a connection must have had no request before it may be closed for a new one. Otherwise, an
// overloaded source would break the connections of busy senders between two requests, instead of answering 503.
const minIdle = 500 * time.Millisecond

// idleConns tracks the connections that have no request in progress. Closing one of them loses no ack.
type idleConns struct {
	mu       sync.Mutex
	stopping bool
	all      map[net.Conn]idleConn
	lastFull time.Time // when closeOldest last failed
}

type idleConn struct {
	since time.Time
	isNew bool // it has sent no request yet
}

// connState is the http.Server.ConnState hook.
func (c *idleConns) connState(conn net.Conn, to http.ConnState) {
	if secured, ok := conn.(*tls.Conn); ok { // its Close writes, and so may block
		conn = secured.NetConn()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case to == http.StateNew && c.stopping:
		conn.Close()
	case to == http.StateNew || to == http.StateIdle:
		if c.all == nil {
			c.all = map[net.Conn]idleConn{}
		}
		c.all[conn] = idleConn{since: time.Now(), isNew: to == http.StateNew}
	default:
		delete(c.all, conn)
	}
}

// closeNew closes the connections that have sent no request, because http.Server.Shutdown would wait for them.
func (c *idleConns) closeNew() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stopping = true
	for conn, idle := range c.all {
		if idle.isNew {
			conn.Close()
		}
	}
}

// makeRoom closes the connection that has been idle longest, if any. It waits up to minIdle for one to qualify,
// because some senders never retry a 503.
func (c *idleConns) makeRoom() {
	time.Sleep(c.timeToWait())
	c.closeOldest()
}

func (c *idleConns) timeToWait() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	conn, since := c.oldestLocked()
	isOverloaded := time.Since(c.lastFull) < minIdle // a wait for each connection would only build a queue
	if conn == nil || isOverloaded {
		return 0
	}
	return minIdle - time.Since(since)
}

func (c *idleConns) closeOldest() {
	c.mu.Lock()
	defer c.mu.Unlock()
	conn, since := c.oldestLocked()
	if conn == nil || time.Since(since) < minIdle {
		c.lastFull = time.Now()
		return
	}
	delete(c.all, conn)
	conn.Close()
}

func (c *idleConns) oldestLocked() (oldest net.Conn, since time.Time) {
	for conn, idle := range c.all {
		if oldest == nil || idle.since.Before(since) {
			oldest, since = conn, idle.since
		}
	}
	return oldest, since
}
