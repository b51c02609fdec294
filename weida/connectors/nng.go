package connectors

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"

	"github.com/weir-agent/weir/weida/connector"
	"github.com/weir-agent/weir/weida/connectors/socket"
)

// nngRole is a protocol number.
type nngRole byte

// The two ends of a pipeline.
const (
	nngPush nngRole = 0x50
	nngPull nngRole = 0x51
)

func (r nngRole) greeting() [8]byte { return [8]byte{0, 'S', 'P', 0, 0, byte(r), 0, 0} }

// nngCodec speaks the pipeline protocol of NNG and nanomsg over TCP.
type nngCodec struct {
	conn     net.Conn
	in       *bufio.Reader
	maxBytes int
}

// greetNNG performs the handshake as role. maxBytes limits incoming messages.
func greetNNG(conn net.Conn, role nngRole, maxBytes int) (socket.Codec, error) {
	c := &nngCodec{conn, bufio.NewReader(conn), maxBytes}
	greeting := role.greeting()
	if _, err := conn.Write(greeting[:]); err != nil {
		return nil, err
	}
	if _, err := io.ReadFull(c.in, greeting[:]); err != nil {
		return nil, fmt.Errorf("read the NNG greeting: %w", err)
	}
	other, name := nngPull, "pull"
	if role == nngPull {
		other, name = nngPush, "push"
	}
	if greeting != other.greeting() {
		return nil, fmt.Errorf("the peer is not an NNG %s socket: it began with %q", name, greeting[:])
	}
	return c, nil
}

func (c *nngCodec) Read() (*connector.Message, error) {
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

func (c *nngCodec) Write(m *connector.Message) error {
	parts := net.Buffers{binary.BigEndian.AppendUint64(nil, uint64(len(m.Body))), m.Body}
	_, err := parts.WriteTo(c.conn)
	return err
}
