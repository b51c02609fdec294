// Package unixsocket creates listening Unix sockets that are private to their owner from the start,
// and looks up peer credentials.
package unixsocket

import (
	"errors"
	"fmt"
	"path/filepath"
	"syscall"
)

// MaxPathBytes is the size of sockaddr_un.sun_path, excluding the NUL: 107 on Linux, and 103 on macOS.
const MaxPathBytes = len(syscall.RawSockaddrUnix{}.Path) - 1

// CheckPath rejects a socket path that is empty or too long.
func CheckPath(path string) error {
	switch {
	case path == "":
		return errors.New("unix socket: no path given")
	case len(path) > MaxPathBytes:
		return fmt.Errorf("unix socket: the path is %d bytes long; the system limit is %d, so use a shorter or a "+
			"relative path: %s", len(path), MaxPathBytes, path)
	}
	return nil
}

// Dialable returns the path of a socket as it should be shown to clients: absolute, unless that is too
// long to connect to.
func Dialable(path string) string {
	absolute, err := filepath.Abs(path)
	if err != nil || CheckPath(absolute) != nil {
		return path
	}
	return absolute
}
