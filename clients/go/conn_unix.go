//go:build unix

package weir

import (
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"

	"github.com/weir-agent/weir/internal/system/unixsocket"
)

const errRefused = syscall.ECONNREFUSED

func dialSocket(ctx context.Context, path string) (*conn, error) {
	var d net.Dialer
	nc, err := d.DialContext(ctx, "unix", path)
	if err != nil {
		return nil, fmt.Errorf("weir: connect: %w", unixsocket.ExplainDenial(err, path))
	}
	if unix, ok := nc.(*net.UnixConn); ok {
		if err := unixsocket.CheckListener(unix, path); err != nil {
			return nil, fmt.Errorf("weir: connect: %w", errors.Join(err, nc.Close()))
		}
	}
	return newConn(nc), nil
}

// isQuiet reports whether a read from the socket would wait.
func isQuiet(fd uintptr) bool {
	var one [1]byte
	_, _, err := syscall.Recvfrom(int(fd), one[:], syscall.MSG_PEEK|syscall.MSG_DONTWAIT)
	return err == syscall.EAGAIN || err == syscall.EINTR
}
