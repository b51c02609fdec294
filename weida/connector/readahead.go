package connector

import (
	"net"
	"sync/atomic"
)

// maxReadAhead is about the most bytes of incoming messages that wait for a handler.
const maxReadAhead = 16 << 20

// readAhead is a connection that stops reading while too much of what it has read is not handled. MQTT
// limits only the number of messages, and with QoS 0 not even that.
type readAhead struct {
	net.Conn
	done     <-chan struct{} // ends the wait
	handled  chan struct{}   // capacity 1
	messages atomic.Int64    // between begin and end
	freed    atomic.Int64    // bytes that Read has not yet taken from held
	held     int64           // only Read uses it
}

func (c *readAhead) Read(p []byte) (int, error) {
	for {
		c.held = max(0, c.held-c.freed.Swap(0))
		// Without a whole message, only reading on can free anything.
		if c.held < maxReadAhead || c.messages.Load() == 0 {
			break
		}
		select {
		case <-c.handled:
		case <-c.done:
			return 0, net.ErrClosed
		}
	}
	n, err := c.Conn.Read(p)
	c.held += int64(n)
	return n, err
}

// begin records that a whole message has been read.
func (c *readAhead) begin() { c.messages.Add(1) }

// end records that a message of at most that many bytes has been handled.
func (c *readAhead) end(bytes int) {
	c.freed.Add(int64(bytes))
	c.messages.Add(-1)
	select {
	case c.handled <- struct{}{}:
	default:
	}
}
