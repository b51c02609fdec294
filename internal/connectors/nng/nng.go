// Package nng speaks the pipeline protocol of NNG and nanomsg over TCP.
//
// Each side first sends 8 bytes: 00 'S' 'P' 00, its protocol number in two bytes, and 00 00. A message
// is its length in 8 bytes and its body. Numbers are big-endian. Nothing is acknowledged.
package nng

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"

	"github.com/weir-agent/weir/internal/connectors/socket"
	"github.com/weir-agent/weir/weida/connector"
)

// Role is a protocol number.
type Role byte

// The two ends of a pipeline.
const (
	Push Role = 0x50
	Pull Role = 0x51
)

func (r Role) greeting() [8]byte { return [8]byte{0, 'S', 'P', 0, 0, byte(r), 0, 0} }

type codec struct {
	conn     net.Conn
	in       *bufio.Reader
	maxBytes int
}

// Greet performs the handshake as role. maxBytes limits incoming messages.
func Greet(conn net.Conn, role Role, maxBytes int) (socket.Codec, error) {
	c := &codec{conn, bufio.NewReader(conn), maxBytes}
	greeting := role.greeting()
	if _, err := conn.Write(greeting[:]); err != nil {
		return nil, err
	}
	if _, err := io.ReadFull(c.in, greeting[:]); err != nil {
		return nil, fmt.Errorf("read the NNG greeting: %w", err)
	}
	other, name := Pull, "pull"
	if role == Pull {
		other, name = Push, "push"
	}
	if greeting != other.greeting() {
		return nil, fmt.Errorf("the peer is not an NNG %s socket: it began with %q", name, greeting[:])
	}
	return c, nil
}

func (c *codec) Read() (*connector.Message, error) {
	var length [8]byte
	if _, err := io.ReadFull(c.in, length[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint64(length[:])
	if n > uint64(c.maxBytes) {
		if err := socket.Copy(nil, c.in, n); err != nil {
			return nil, err
		}
		return nil, fmt.Errorf("%w: it has %d bytes, and max_message_bytes is %d", socket.ErrUnfit, n, c.maxBytes)
	}
	var body bytes.Buffer
	err := socket.Copy(&body, c.in, n)
	return &connector.Message{Body: body.Bytes()}, err
}

func (c *codec) Write(m *connector.Message) error {
	parts := net.Buffers{binary.BigEndian.AppendUint64(nil, uint64(len(m.Body))), m.Body}
	_, err := parts.WriteTo(c.conn)
	return err
}
