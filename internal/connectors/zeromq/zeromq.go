// Package zeromq converts between messages and the frames of a ZeroMQ socket (ZMTP 3, without
// security).
//
// It uses the connections of go-zeromq/zmq4, but not its sockets, which neither limit a message's size
// nor tell whether one was written.
package zeromq

import (
	"fmt"
	"net"
	"slices"
	"sync"

	"github.com/go-zeromq/zmq4"
	"github.com/go-zeromq/zmq4/security/null"

	"github.com/weir-agent/weir/internal/connectors/foreign"
	"github.com/weir-agent/weir/internal/connectors/socket"
	"github.com/weir-agent/weir/weida/connector"
)

// Options describe this side of a connection.
type Options struct {
	Type string // PULL, SUB, REP, PUSH or REQ
	// Prefix is the subscription of a SUB socket.
	Prefix string
	// TopicFrame means that a message is two frames, its topic and its body, instead of one.
	TopicFrame bool
	// MaxBytes limits the body of an incoming message.
	MaxBytes int
}

type codec struct {
	Options
	wire *wire

	mu       sync.Mutex // held for each use of conn, because reading a PING writes
	conn     *zmq4.Conn
	envelope [][]byte // of a REP socket: the frames that route the reply to the last request
}

// Greet performs the handshake.
func Greet(conn net.Conn, o Options) (_ socket.Codec, err error) {
	defer func() {
		if r := recover(); r != nil { // zmq4 panics on unknown socket types and on short metadata
			err = fmt.Errorf("the peer's ZeroMQ handshake is invalid: %q", fmt.Sprint(r))
		}
	}()
	c := &codec{Options: o, wire: newWire(conn)}
	if c.conn, err = zmq4.Open(c.wire, null.Security(), zmq4.SocketType(o.Type), nil, false, nil); err != nil {
		return nil, err
	}
	c.wire.greeting = false
	if zmq4.SocketType(o.Type) == zmq4.Sub {
		const subscribe = "\x01"
		return c, c.send([]byte(subscribe + o.Prefix))
	}
	return c, nil
}

func (c *codec) send(frames ...[]byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.conn.SendMsg(zmq4.NewMsgFrom(frames...)); err != nil {
		return err
	}
	return c.wire.out.Flush()
}

// receive returns the frames of the next message that is not a command.
func (c *codec) receive() ([][]byte, error) {
	for {
		command, err := c.wire.fill(c.MaxBytes)
		if err != nil {
			return nil, err
		}
		if command { // the answer to a PING must not interrupt a message
			c.mu.Lock()
			if _, err = c.conn.RecvMsg(); err == nil {
				err = c.wire.out.Flush()
			}
			c.mu.Unlock()
			if err != nil {
				return nil, err
			}
			continue
		}
		m, err := c.conn.RecvMsg()
		return m.Frames, err
	}
}

func (c *codec) Read() (*connector.Message, error) {
	frames, err := c.receive()
	if err != nil {
		return nil, err
	}
	if kind := zmq4.SocketType(c.Type); kind == zmq4.Req || kind == zmq4.Rep {
		end := 1 + slices.IndexFunc(frames, func(f []byte) bool { return len(f) == 0 })
		if end == 0 || end == len(frames) {
			return nil, fmt.Errorf("%w: it lacks the empty frame that a REQ or REP socket puts first", socket.ErrUnfit)
		}
		if kind == zmq4.Req {
			return new(connector.Message), nil // any reply is an acknowledgement
		}
		c.envelope, frames = frames[:end:end], frames[end:]
	}
	m := &connector.Message{Body: frames[len(frames)-1]}
	switch {
	case len(m.Body) > c.MaxBytes:
		return nil, tooLarge(c.MaxBytes)
	case !c.TopicFrame && len(frames) != 1:
		return nil, fmt.Errorf("%w: it has %d frames instead of 1; for a topic and a body, set convert to topic-frame",
			socket.ErrUnfit, len(frames))
	case !c.TopicFrame:
	case len(frames) != 2:
		return nil, fmt.Errorf("%w: it has %d frames instead of a topic and a body", socket.ErrUnfit, len(frames))
	default:
		if m.Topic = foreign.Label(string(frames[0])); m.Topic != string(frames[0]) {
			return nil, fmt.Errorf("%w: its topic is not UTF-8 of up to %d bytes", socket.ErrUnfit,
				foreign.MaxLabelBytes)
		}
	}
	return m, nil
}

func (c *codec) Write(m *connector.Message) error {
	var frames [][]byte
	switch zmq4.SocketType(c.Type) {
	case zmq4.Rep:
		return c.send(append(c.envelope, m.Body)...)
	case zmq4.Req:
		frames = append(frames, nil)
	}
	if c.TopicFrame {
		frames = append(frames, []byte(m.Topic))
	}
	return c.send(append(frames, m.Body)...)
}
