package zmq

import (
	"errors"
	"fmt"
	"net"
	"sync"

	"github.com/weir-agent/weir/weida/zmq/internal/zmtp"
)

// Conn is a socket on one connection that the caller has made. It has no queues and does not reconnect, so the
// caller knows which peer got a message, and when the operating system took it. Most programs want a socket type
// instead.
//
// One goroutine may receive while others send. To stop either, close the net.Conn or set its deadline.
type Conn struct {
	link *link

	mu       sync.Mutex // held for each write, and for envelope
	envelope [][]byte   // precedes what a REQ or REP socket sends
}

// Handshake opens a ZeroMQ connection on conn, as a socket of the type REQ, REP, DEALER, PUSH, PULL, SUB or PAIR.
// Of the options, it uses the identity, the security, the limits of a message and the handshake's timeout. If it
// fails, the caller must close conn.
func Handshake(conn net.Conn, socketType string, o Options) (*Conn, error) {
	k := kind(socketType)
	needsRouting := k == "ROUTER" || k == "XSUB" || k.publishes()
	if k.peers() == nil || needsRouting {
		return nil, fmt.Errorf("the socket type is %q; a Conn is REQ, REP, DEALER, PUSH, PULL, SUB or PAIR", socketType)
	}
	o, err := o.withDefaults()
	if err != nil {
		return nil, err
	}
	c := &Conn{link: newLink(conn, k, &o)}
	if k == "REQ" {
		c.envelope = requestEnvelope()
	}
	// With NULL, either side may speak first. Only one that authorizes has a reason to wait.
	waits := o.Authorize != nil
	if err := c.link.handshake(waits, func(string) error { return nil }); err != nil {
		return nil, err
	}
	return c, nil
}

// Send returns once the operating system has the message. On a REP connection, it answers the last request.
func (c *Conn) Send(frames ...[]byte) error {
	if len(frames) == 0 {
		return errNoFrames
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.link.write(zmtp.AppendMessage(nil, c.envelope, frames))
}

// Subscribe asks the peer of a SUB connection for the messages whose first frame begins with prefix.
func (c *Conn) Subscribe(prefix string) error {
	return c.write(subscription{prefix: prefix}.encode(c.link.hasCommands))
}

func (c *Conn) write(frames []byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.link.write(frames)
}

// Receive returns the next message, and answers heartbeats while it waits. It returns io.EOF if the peer has closed
// the connection.
//
// An error that wraps [ErrSkipped] is for a request or reply without an envelope, or for a message beyond the
// limits. With CURVE, the end of such a message cannot be found, so the error is final, like all others.
func (c *Conn) Receive() ([][]byte, error) {
	for {
		frames, command, err := c.link.receive()
		if err != nil {
			return nil, c.skip(err)
		}
		if frames != nil {
			return c.unwrap(frames)
		}
		if command.Name != zmtp.Ping {
			continue
		}
		pong, _, err := zmtp.AnswerPing(command)
		if err != nil {
			return nil, err
		}
		// If the peer has gone, the messages that it sent before must still be read. The read reports the end.
		_ = c.write(pong.Append(nil))
	}
}

// skip moves past the message that caused an error, if it can.
func (c *Conn) skip(cause error) error {
	limit, ok := errors.AsType[*limitError](cause)
	if !ok || c.link.cipher != nil {
		return cause
	}
	if err := c.link.skipMessage(limit.frame); err != nil {
		return err
	}
	return fmt.Errorf("%w: %w", ErrSkipped, cause)
}

func (c *Conn) unwrap(frames [][]byte) ([][]byte, error) {
	k := c.link.kind
	if k != "REQ" && k != "REP" {
		return frames, nil
	}
	envelope, content, ok := cutEnvelope(frames)
	if !ok {
		return nil, fmt.Errorf("%w: %w", ErrSkipped, errNoEnvelope)
	}
	if k == "REP" {
		c.mu.Lock()
		c.envelope = envelope
		c.mu.Unlock()
	}
	return content, nil
}
