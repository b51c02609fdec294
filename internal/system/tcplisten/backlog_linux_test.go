package tcplisten

import (
	"net"
	"testing"

	"golang.org/x/sys/unix"
)

func TestOnlyTheListenerAtTheAddressGetsTheSystemsLimit(t *testing.T) {
	const small = 5
	wanted, limit := listenWithBacklog(t, small)
	other, _ := listenWithBacklog(t, small)
	RaiseBacklogAt(wanted.Addr())
	if got := backlogOf(t, wanted); got != limit {
		t.Errorf("the backlog is %d, want %d", got, limit)
	}
	if got := backlogOf(t, other); got != small {
		t.Errorf("the backlog of another listener is %d, want %d", got, small)
	}
}

// listenWithBacklog also returns the backlog that package net had chosen.
func listenWithBacklog(t *testing.T, backlog int) (l *net.TCPListener, limit uint32) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	limit = backlogOf(t, l)
	control(t, l, func(fd int) error { return unix.Listen(fd, backlog) })
	return l, limit
}

func backlogOf(t *testing.T, l *net.TCPListener) uint32 {
	var info *unix.TCPInfo
	control(t, l, func(fd int) (err error) {
		info, err = unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		return err
	})
	if info.Sacked == 0 { // for a listener, Linux puts the backlog in this field
		t.Skip("this kernel does not report the backlog")
	}
	return info.Sacked
}

func control(t *testing.T, l *net.TCPListener, f func(fd int) error) {
	raw, err := l.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var failed error
	if err := raw.Control(func(fd uintptr) { failed = f(int(fd)) }); err != nil || failed != nil {
		t.Fatal(err, failed)
	}
}
