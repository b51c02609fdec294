//go:build linux || darwin

package unixsocket

import (
	"errors"
	"net"

	"golang.org/x/sys/unix"
)

// Closed reports whether the peer has closed the connection. A half-close does not count, since the
// peer may still be reading.
func Closed(nc *net.UnixConn) bool {
	closed := true
	raw, err := nc.SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) { closed = hungUp(fd) })
	}
	return err != nil || closed
}

// WaitClosed blocks until either side closes the connection. It must not be called concurrently
// with a read.
func WaitClosed(nc *net.UnixConn) {
	raw, err := nc.SyscallConn()
	if err == nil {
		_ = raw.Read(hungUp) // fails only if this side closed the connection
	}
}

// hungUp reports whether both directions of a connection are closed.
func hungUp(fd uintptr) bool {
	for {
		state := []unix.PollFd{{Fd: int32(fd)}} // no events: poll always reports a hang-up
		_, err := unix.Poll(state, 0)
		if !errors.Is(err, unix.EINTR) {
			return err != nil || state[0].Revents != 0
		}
	}
}
