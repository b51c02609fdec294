package quictransport

import (
	"context"
	"encoding/binary"
	"net"

	"golang.org/x/net/ipv4"
	"golang.org/x/sys/unix"

	"github.com/weir-agent/weir/internal/base/event"
)

const (
	maxGROBytes     = 1 << 16 // most bytes the kernel returns from one read
	maxControlBytes = 128     // size of quic-go's control message buffer
)

// groConn is a UDP socket that uses generic receive offload (GRO) to read many datagrams from one
// sender in a single system call. quic-go sends coalesced datagrams but would receive them
// individually. Only quic-go's read loop calls ReadBatch.
type groConn struct {
	*net.UDPConn
	first   *event.Pending // reads wait for it
	buffer  []byte
	rest    []byte // read from the socket but not yet returned
	size    int    // length of each datagram in rest; the last may be shorter
	from    net.Addr
	control []byte // control messages, shared by all datagrams in rest
}

// withGRO wraps conn in a groConn if it is a UDP socket and the kernel supports GRO.
func withGRO(conn net.PacketConn, first *event.Pending) net.PacketConn {
	udp, ok := conn.(*net.UDPConn)
	if !ok {
		return conn
	}
	raw, err := udp.SyscallConn()
	if err != nil {
		return conn
	}
	var refused error
	err = raw.Control(func(fd uintptr) {
		refused = unix.SetsockoptInt(int(fd), unix.IPPROTO_UDP, unix.UDP_GRO, 1)
	})
	if err != nil || refused != nil {
		return conn
	}
	return &groConn{
		UDPConn: udp, first: first, buffer: make([]byte, maxGROBytes), control: make([]byte, maxControlBytes),
	}
}

// ReadBatch reads up to len(ms) datagrams. Like a socket, it truncates a datagram that does not fit
// its buffer.
func (c *groConn) ReadBatch(ms []ipv4.Message, _ int) (int, error) {
	if len(c.rest) == 0 {
		c.first.Wait(context.Background())
		n, controls, _, from, err := c.ReadMsgUDP(c.buffer, c.control[:maxControlBytes])
		if err != nil {
			return 0, err
		}
		c.rest, c.from, c.control = c.buffer[:n], from, c.control[:controls]
		c.size = datagramSize(c.control, n)
	}
	// A zero-length read still yields one empty datagram.
	for i := range ms {
		datagram := c.rest[:min(c.size, len(c.rest))]
		c.rest = c.rest[len(datagram):]
		m := &ms[i]
		m.N, m.NN, m.Addr = copy(m.Buffers[0], datagram), copy(m.OOB, c.control), c.from
		if len(c.rest) == 0 {
			return i + 1, nil
		}
	}
	return len(ms), nil
}

// datagramSize returns the GRO segment size from the control messages of an n-byte read, or n if
// the kernel did not coalesce.
func datagramSize(control []byte, n int) int {
	for len(control) > 0 {
		header, data, rest, err := unix.ParseOneSocketControlMessage(control)
		if err != nil {
			return n
		}
		if header.Level == unix.IPPROTO_UDP && header.Type == unix.UDP_GRO && len(data) >= 4 {
			if size := int(binary.NativeEndian.Uint32(data)); size > 0 {
				return size
			}
		}
		control = rest
	}
	return n
}
