// Package tcplisten opens TCP listeners with the largest backlog that the system allows.
//
// Package net reads that limit from /proc/sys/net/core/somaxconn. If the file is hidden, as with ProcSubset=pid in a
// systemd unit, it uses 128, which a fleet that reconnects at once overflows. Linux lets a listening socket call
// listen(2) again, and lowers the argument to the limit, so the limit need not be known.
package tcplisten

import (
	"context"
	"net"

	"github.com/weir-agent/weir/internal/system/freebind"
)

// Listen is like net.Listen for TCP.
func Listen(address string) (net.Listener, error) {
	return ListenContext(context.Background(), address)
}

// ListenContext is like Listen. ctx limits the lookup of a host name.
func ListenContext(ctx context.Context, address string) (net.Listener, error) {
	l, err := freebind.Config().Listen(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	if raw, err := l.(*net.TCPListener).SyscallConn(); err == nil {
		_ = raw.Control(raiseBacklog) // fails only if l is closed
	}
	return l, nil
}
