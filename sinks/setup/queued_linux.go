package setup

import "golang.org/x/sys/unix"

// sendQueue returns the bytes in a socket's send queue, or 0 if it cannot tell.
func sendQueue(fd uintptr) int {
	n, _ := unix.IoctlGetInt(int(fd), unix.SIOCOUTQ)
	return max(n, 0)
}
