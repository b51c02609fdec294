//go:build linux || darwin || freebsd

package unixsocket

import (
	"net"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// macOSPoll behaves like poll(2) of macOS on a socket in the given state. Each requested direction gets a kqueue
// filter, and the end of a filter's direction becomes POLLHUP.
func macOSPoll(canReceive, canSend bool) pollFunc {
	return func(fds []unix.PollFd, _ int) (int, error) {
		fd := &fds[0]
		if fd.Events&(unix.POLLIN|unix.POLLHUP) != 0 && !canReceive {
			fd.Revents |= unix.POLLHUP | fd.Events&unix.POLLIN
		}
		if fd.Events&unix.POLLOUT != 0 && !canSend {
			fd.Revents |= unix.POLLHUP
		}
		if fd.Revents&unix.POLLHUP == 0 {
			fd.Revents |= fd.Events & unix.POLLOUT
		}
		if fd.Revents == 0 {
			return 0, nil
		}
		return 1, nil
	}
}

func connectedPair(t *testing.T) (near, far *net.UnixConn) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "s")
	s, err := Listen(path)
	must(t, err)
	defer s.Close()
	near, err = net.DialUnix("unix", nil, &net.UnixAddr{Name: path, Net: "unix"})
	must(t, err)
	t.Cleanup(func() { near.Close() })
	far, err = s.AcceptUnix()
	must(t, err)
	t.Cleanup(func() { far.Close() })
	return near, far
}

func TestOnlyAFullCloseIsAHangUp(t *testing.T) {
	for _, test := range []struct {
		name                string
		act                 func(near, far *net.UnixConn) error
		canReceive, canSend bool
	}{
		{"open", func(_, _ *net.UnixConn) error { return nil }, true, true},
		{"the peer has half-closed", func(_, far *net.UnixConn) error { return far.CloseWrite() }, false, true},
		{"we have half-closed", func(near, _ *net.UnixConn) error { return near.CloseWrite() }, true, false},
		{"the peer has closed", func(_, far *net.UnixConn) error { return far.Close() }, false, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			want := !test.canReceive && !test.canSend
			if got := bothDirectionsClosed(macOSPoll(test.canReceive, test.canSend), 0); got != want {
				t.Errorf("with the poll of macOS: got %t, want %t", got, want)
			}

			near, far := connectedPair(t)
			_, err := far.Write([]byte("unread"))
			must(t, err)
			must(t, test.act(near, far))
			if want {
				WaitClosed(near) // a child that another test is starting may hold the peer's descriptor
			}
			if got := Closed(near); got != want {
				t.Errorf("on this system: got %t, want %t", got, want)
			}
		})
	}
}
