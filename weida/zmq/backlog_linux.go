package zmq

import (
	"math"
	"net"
	"syscall"
)

// raiseBacklog gives l the largest backlog that the system allows. Package net uses 128 if it cannot read that limit
// from /proc, as in a systemd unit with ProcSubset=pid. After a failure, l keeps the backlog that it has.
func raiseBacklog(l net.Listener) {
	socket, ok := l.(syscall.Conn)
	if !ok {
		return
	}
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = syscall.Listen(int(fd), math.MaxInt32) })
	}
}
