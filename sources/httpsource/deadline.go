package httpsource

import (
	"errors"
	"os"
	"sync"
	"time"
)

// lazyDeadline is the read or write deadline of a socket. net/http sets nine deadlines for each request, and each
// moves a timer of the runtime. So the socket keeps a deadline that is too early, until a call runs into it.
//
// The socket's deadline is never later than the wanted one.
type lazyDeadline struct {
	mu     sync.Mutex
	wanted time.Time // zero for none
	armed  time.Time // the socket's; zero for none
}

// set changes the deadline. arm sets that of the socket.
func (d *lazyDeadline) set(t time.Time, arm func(time.Time) error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.wanted = t
	isEarlier := !t.IsZero() && (d.armed.IsZero() || t.Before(d.armed))
	if !isEarlier {
		return nil
	}
	d.armed = t
	return arm(t)
}

// wake makes a waiting call return to its loop. The wanted deadline stays.
func (d *lazyDeadline) wake(arm func(time.Time) error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.armed = time.Unix(1, 0)
	_ = arm(d.armed) // fails only if the socket is closed or polled, and then no call waits
}

// extend reports whether a call has failed only because the socket's deadline was too early. If so, the socket now has
// the wanted one, and the caller must try again.
func (d *lazyDeadline) extend(failure error, arm func(time.Time) error) bool {
	if !errors.Is(failure, os.ErrDeadlineExceeded) {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	hasPassed := !d.wanted.IsZero() && time.Until(d.wanted) <= 0
	if hasPassed {
		return false
	}
	d.armed = d.wanted
	return arm(d.wanted) == nil
}

func (c *connection) SetReadDeadline(t time.Time) error {
	return c.readDeadline.set(t, c.Conn.SetReadDeadline)
}

func (c *connection) SetWriteDeadline(t time.Time) error {
	return c.writeDeadline.set(t, c.Conn.SetWriteDeadline)
}

func (c *connection) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

func (c *connection) readSocket(p []byte) (int, error) {
	for {
		if c.isDrained() {
			c.endUnlessServing()
			return 0, os.ErrDeadlineExceeded
		}
		n, err := c.Conn.Read(p)
		if n > 0 || !c.readDeadline.extend(err, c.Conn.SetReadDeadline) {
			return n, err
		}
	}
}

func (c *connection) writeSocket(p []byte) (written int, err error) {
	for {
		n, err := c.Conn.Write(p[written:])
		written += n
		if !c.writeDeadline.extend(err, c.Conn.SetWriteDeadline) {
			return written, err
		}
	}
}
