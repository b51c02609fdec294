package localtransport

import (
	"errors"
	"fmt"
	"strings"

	"github.com/weir-agent/weir/internal/system/unixsocket"
)

// ErrUnavailable is returned on systems without support for Unix sockets or named pipes.
var ErrUnavailable = errors.New("localtransport: not supported on this system")

// ErrSocketPath is returned for an invalid socket path.
var ErrSocketPath = errors.New("localtransport: invalid socket path")

// CheckSocket validates a socket path. It rejects abstract socket names.
func CheckSocket(path string) error {
	if err := unixsocket.CheckPath(path); err != nil {
		return fmt.Errorf("%w: %w", ErrSocketPath, err)
	}
	if path[0] == '@' {
		return fmt.Errorf("%w: must not begin with @", ErrSocketPath)
	}
	for i := range len(path) {
		if path[i] == 0 {
			return fmt.Errorf("%w: contains a NUL byte", ErrSocketPath)
		}
	}
	return nil
}

// maxPipeBytes is the maximum length of a pipe name.
const maxPipeBytes = 256

// ErrPipeName is returned for an invalid pipe name.
var ErrPipeName = errors.New("localtransport: invalid pipe name")

// ErrPipeInUse is returned if the pipe already has a listener, possibly another user's.
var ErrPipeInUse = errors.New("localtransport: pipe name already in use")

// CheckPipe validates the name of a local pipe.
func CheckPipe(name string) error {
	switch {
	case name == "" || len(name) > maxPipeBytes:
		return fmt.Errorf("%w: must be 1 to %d bytes long", ErrPipeName, maxPipeBytes)
	case strings.ContainsAny(name, "\\\x00"):
		return fmt.Errorf("%w: contains a backslash or a NUL byte", ErrPipeName)
	}
	return nil
}

// PipeAddr is the name of a pipe, without its prefix.
type PipeAddr string

// Network returns "pipe".
func (PipeAddr) Network() string { return "pipe" }

func (a PipeAddr) String() string { return string(a) }
