package unixsocket

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// newSocket creates a Unix socket that child processes do not inherit.
func newSocket() (int, error) {
	return unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
}

// bindPrivate binds the socket with socketMode. Linux creates the file with the mode of the
// socket's inode, so it never has a wider mode.
func bindPrivate(fd int, path string) error {
	if err := unix.Fchmod(fd, socketMode); err != nil {
		return fmt.Errorf("unix socket: set the mode of the socket: %w", err)
	}
	if err := unix.Bind(fd, &unix.SockaddrUnix{Name: path}); err != nil {
		return fmt.Errorf("unix socket: bind %s: %w", path, err)
	}
	return nil
}
