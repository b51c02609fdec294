package setup

import "golang.org/x/sys/unix"

// sendQueue returns the bytes in a socket's send queue, or 0 if it cannot tell.
func sendQueue(fd uintptr) int {
	n, _ := unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_NWRITE)
	return max(n, 0)
}
