// Package zeromq converts between messages and the frames of a ZeroMQ socket.
//
// This package is not promised to other programs: see docs/reference/compatibility.md.
//
// It uses a zmq.Conn for each peer instead of a socket with queues, because the connector must know that a message
// was written, and must acknowledge each request to the peer that sent it.
package zeromq

import (
	"errors"
	"fmt"
	"net"

	"github.com/weir-agent/weir/weida/connector"
	"github.com/weir-agent/weir/weida/connectors/socket"
	"github.com/weir-agent/weir/weida/internal/foreign"
	"github.com/weir-agent/weir/weida/zmq"
)

const (
	// overheadBytes is what a message may have beyond its body: a topic and an envelope.
	overheadBytes = 4096
	maxFrames     = 32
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
	conn *zmq.Conn
}

// Greet performs the handshake.
func Greet(conn net.Conn, o Options) (socket.Codec, error) {
	peer, err := zmq.Handshake(conn, o.Type, zmq.Options{MaxMessageBytes: o.MaxBytes + overheadBytes, MaxFrames: maxFrames})
	if err != nil {
		return nil, err
	}
	if o.Type == "SUB" {
		err = peer.Subscribe(o.Prefix)
	}
	return &codec{Options: o, conn: peer}, err
}

func (c *codec) Read() (*connector.Message, error) {
	frames, err := c.conn.Receive()
	if errors.Is(err, zmq.ErrSkipped) {
		return nil, fmt.Errorf("%w (max_message_bytes is %d): %w", socket.ErrUnfit, c.MaxBytes, err)
	}
	if err != nil {
		return nil, err
	}
	if c.Type == "REQ" {
		return new(connector.Message), nil // any reply is an acknowledgement
	}
	m := &connector.Message{Body: frames[len(frames)-1]}
	switch {
	case len(m.Body) > c.MaxBytes:
		return nil, fmt.Errorf("%w: it is larger than max_message_bytes, %d", socket.ErrUnfit, c.MaxBytes)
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
	if c.TopicFrame && c.Type != "REP" {
		return c.conn.Send([]byte(m.Topic), m.Body)
	}
	return c.conn.Send(m.Body)
}
