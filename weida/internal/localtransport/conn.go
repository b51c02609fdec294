package localtransport

import (
	"errors"
	"net"

	"github.com/weir-agent/weir/weida/transport"
)

// conn is a local connection: a Unix socket or a named pipe. Named pipes cannot be half-closed.
type conn interface {
	net.Conn
	// writeBoth writes head followed by payload and returns the total number of bytes written.
	writeBoth(head, payload []byte) (int64, error)
	// tryWrite writes b without blocking. It returns errWouldBlock if the buffer is full.
	tryWrite(b []byte) (int, error)
	// CloseWrite shuts down the sending direction. On a pipe it closes both directions.
	CloseWrite() error
	// CloseRead makes the peer's writes fail. On a pipe it does nothing.
	CloseRead() error
	// closed reports whether the peer has closed the connection.
	closed() bool
	// waitClosed blocks until a peer that may have only half-closed the connection closes it fully,
	// and reports whether the peer left data unread. err is the last read error, or nil for EOF.
	waitClosed(err error) (unread bool)
	// peek returns the next byte, if one is available, without consuming it.
	peek() (next byte, available bool)
	// peer returns the peer's credentials from the kernel. The accepting side must read from the
	// connection first.
	peer() (transport.Identity, error)
}

// errWouldBlock is returned by tryWrite if the write cannot complete immediately.
var errWouldBlock = errors.New("localtransport: write would block")

// connListener accepts connections on a Unix socket or a named pipe.
type connListener interface {
	accept() (conn, error)
	Addr() net.Addr
	Close() error
}
