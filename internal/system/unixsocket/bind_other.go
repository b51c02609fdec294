//go:build darwin || freebsd

package unixsocket

import (
	"errors"
	"fmt"
	"sync"

	"golang.org/x/sys/unix"
)

// newSocket creates a Unix socket that child processes do not inherit.
func newSocket() (int, error) {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err != nil {
		return -1, err
	}
	unix.CloseOnExec(fd)
	if err := unix.SetNonblock(fd, true); err != nil {
		return -1, errors.Join(err, unix.Close(fd))
	}
	return fd, nil
}

// umaskMu keeps concurrent calls from restoring each other's umask, which belongs to the whole process.
var umaskMu sync.Mutex

// bindPrivate creates the socket's file without any permission for other users, and then sets socketMode. A later
// chmod alone would not do: a connect(2) that has passed its permission check succeeds if listen(2) overtakes it.
func bindPrivate(fd int, path string) error {
	umaskMu.Lock()
	old := unix.Umask(0o077)
	err := unix.Bind(fd, &unix.SockaddrUnix{Name: path})
	unix.Umask(old)
	umaskMu.Unlock()
	if err != nil {
		return fmt.Errorf("unix socket: bind %s: %w", path, err)
	}
	if err := unix.Chmod(path, socketMode); err != nil {
		return fmt.Errorf("unix socket: set the mode of %s: %w", path, err)
	}
	return nil
}
