// Package epoll lets one goroutine wait for many sockets. All but Restore needs Linux.
package epoll

import (
	"net"
	"os"
)

// Restore makes a connection of a descriptor from Duplicate. It closes fd, also if it fails for lack of descriptors.
func Restore(fd int) (net.Conn, error) {
	f := os.NewFile(uintptr(fd), "socket")
	defer f.Close()
	return net.FileConn(f)
}
