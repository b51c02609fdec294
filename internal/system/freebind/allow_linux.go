package freebind

import "syscall"

const isSupported = true

// allow also works for IPv6 sockets.
func allow(fd uintptr) {
	_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_IP, syscall.IP_FREEBIND, 1) // bind then fails, if it matters
}
