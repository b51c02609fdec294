package launchtest

import (
	"net"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// ListenUDP returns a socket at the address of h, which is closed when the test ends.
func (h Host) ListenUDP() *net.UDPConn {
	h.t.Helper()
	namespace, err := os.Open("/run/netns/" + h.name)
	if err != nil {
		h.t.Fatal(err)
	}
	defer namespace.Close()
	var socket *net.UDPConn
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // it stays locked, so no other goroutine runs in the namespace
		err = unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET)
		if err == nil {
			socket, err = net.ListenUDP("udp4", &net.UDPAddr{IP: net.ParseIP(h.Address)})
		}
	}()
	<-done
	if err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(func() { socket.Close() })
	return socket
}
