package zmq

import (
	"net"

	"golang.org/x/sys/unix"
)

// unacknowledged returns the number of written bytes that a TCP peer's kernel has not confirmed, or 0 if that is
// unknown. The end of the stream counts as one byte.
func unacknowledged(conn net.Conn) int64 {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return 0
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return 0
	}
	var count uint32
	// These fail only if the connection is closed.
	_ = raw.Control(func(fd uintptr) { count, _ = unix.IoctlGetUint32(int(fd), unix.SIOCOUTQ) })
	return int64(count)
}
