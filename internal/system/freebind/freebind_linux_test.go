package freebind

import (
	"net"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

func TestAMissingAddressIsAcceptedOnlyOnRequest(t *testing.T) {
	runtime.LockOSThread() // never unlocked, so the namespace ends with the test
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		t.Skip("a network namespace needs root:", err)
	}
	raiseLoopback(t)
	const host = "192.0.2.1"
	for value, want := range map[string]bool{"": false, "0": false, "1": true} {
		t.Setenv("LISTEN_FREEBIND", value)
		tcp, tcpErr := Config().Listen(t.Context(), "tcp", host+":0")
		udp, udpErr := ListenUDP(&net.UDPAddr{IP: net.ParseIP(host)})
		if (tcpErr == nil) != want || (udpErr == nil) != want {
			t.Fatalf("with %q: TCP: %v; UDP: %v", value, tcpErr, udpErr)
		}
		if want {
			tcp.Close()
			udp.Close()
		}
		if !IsMissing(host) || IsMissing("127.0.0.1") {
			t.Errorf("with %q: the wrong address counts as missing", value)
		}
	}
}

// raiseLoopback gives the namespace its first address. Without any, Linux binds to all of them.
func raiseLoopback(t *testing.T) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	request, _ := unix.NewIfreq("lo") // the name is valid
	request.SetUint16(unix.IFF_UP)
	if err := unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, request); err != nil {
		t.Fatal(err)
	}
}
