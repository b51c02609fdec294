package tcplisten

import (
	"math"
	"net"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

func raiseBacklog(fd uintptr) {
	_ = unix.Listen(int(fd), math.MaxInt32) // after a failure, the socket keeps the backlog that it has
}

// RaiseBacklogAt raises the backlog of a listener that a library has opened and does not expose. The listener must
// stay open during the call.
func RaiseBacklogAt(address net.Addr) {
	tcp, _ := address.(*net.TCPAddr)
	if tcp == nil {
		return
	}
	open, _ := os.ReadDir("/proc/self/fd") // without it, the backlog stays as it is
	for _, entry := range open {
		fd, err := strconv.Atoi(entry.Name())
		if err == nil && listensAt(fd, tcp.Port) {
			raiseBacklog(uintptr(fd))
		}
	}
}

func listensAt(fd, port int) bool {
	listening, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_ACCEPTCONN)
	if err != nil || listening == 0 {
		return false
	}
	bound, _ := unix.Getsockname(fd) // nil after an error
	switch bound := bound.(type) {
	case *unix.SockaddrInet4:
		return bound.Port == port
	case *unix.SockaddrInet6:
		return bound.Port == port
	}
	return false
}
