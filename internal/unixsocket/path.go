// Package unixsocket creates listening Unix sockets that are private to their owner from the start,
// and looks up peer credentials.
package unixsocket

import (
	"errors"
	"fmt"
)

// MaxPathBytes is the size of sockaddr_un.sun_path, excluding the NUL.
const MaxPathBytes = 107

// CheckPath rejects a socket path that is empty or too long.
func CheckPath(path string) error {
	switch {
	case path == "":
		return errors.New("unix socket: no path given")
	case len(path) > MaxPathBytes:
		return fmt.Errorf("unix socket: the path is %d bytes long; the system limit is %d: %s", len(path),
			MaxPathBytes, path)
	}
	return nil
}
