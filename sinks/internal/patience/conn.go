package patience

import (
	"errors"
	"net"
	"os"
	"sync"
	"time"

	"github.com/weir-agent/weir/sinks/internal/flow"
)

// Conn makes the deadlines that a library sets on c count only the time without progress. c comes
// from setup.Conns. TLS goes on top of the result, because it cannot continue after a timeout.
func Conn(c net.Conn) net.Conn {
	if link, ok := c.(flow.Link); ok {
		return &conn{Conn: c, link: link}
	}
	return c
}

type conn struct {
	net.Conn
	link flow.Link

	mu          sync.Mutex
	read, write time.Duration // the lengths of the deadlines; not positive for none, or for an interruption
	blocked     time.Duration // spent writing since a read deadline was last set
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.write = time.Until(t)
	return c.Conn.SetWriteDeadline(t)
}

// SetReadDeadline gives an answer as long again as its request took to write, as a flow.Watch does.
func (c *conn) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.read = time.Until(t); c.read > 0 {
		t, c.blocked = t.Add(c.blocked), 0
	}
	return c.Conn.SetReadDeadline(t)
}

func (c *conn) Write(b []byte) (total int, err error) {
	defer func(started time.Time) {
		c.mu.Lock()
		c.blocked += time.Since(started)
		c.mu.Unlock()
	}(time.Now())
	for {
		before := c.acked()
		n, err := c.Conn.Write(b[total:])
		if total += n; !c.extend(err, before, &c.write, c.Conn.SetWriteDeadline) {
			return total, err
		}
	}
}

func (c *conn) Read(b []byte) (int, error) {
	for {
		before := c.acked()
		n, err := c.Conn.Read(b)
		if n > 0 || !c.extend(err, before, &c.read, c.Conn.SetReadDeadline) {
			return n, err
		}
	}
}

func (c *conn) acked() int64 {
	written, queued, _ := c.link.Counts()
	return written - queued
}

// extend renews a deadline that has passed during an upload that is still moving.
func (c *conn) extend(err error, before int64, length *time.Duration, set func(time.Time) error) bool {
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	written, queued, _ := c.link.Counts()
	return *length > 0 && queued > 0 && written-queued > before && set(time.Now().Add(*length)) == nil
}
