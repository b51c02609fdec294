//go:build linux || darwin || freebsd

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
func hungUp(fd uintptr) bool { return bothDirectionsClosed(unix.Poll, fd) }

// A pollFunc is poll(2).
type pollFunc func(fds []unix.PollFd, timeout int) (int, error)

// bothDirectionsClosed asks about each direction separately. Linux reports POLLHUP once both are closed, whatever
// it is asked. macOS reports it only for the directions that it is asked about, as soon as one of them is closed
// (poll_nocancel and poll_callback in XNU's bsd/kern/sys_generic.c).
func bothDirectionsClosed(poll pollFunc, fd uintptr) bool {
	return directionClosed(poll, fd, unix.POLLOUT) && directionClosed(poll, fd, unix.POLLIN)
}

func directionClosed(poll pollFunc, fd uintptr, direction int16) bool {
	const ended = unix.POLLHUP | unix.POLLERR | unix.POLLNVAL
	for {
		state := []unix.PollFd{{Fd: int32(fd), Events: direction}}
		_, err := poll(state, 0)
		if !errors.Is(err, unix.EINTR) {
			return err != nil || state[0].Revents&ended != 0
		}
	}
}
