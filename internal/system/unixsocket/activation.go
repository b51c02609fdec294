//go:build linux || darwin || freebsd

package unixsocket

import (
	"fmt"
	"net"
	"os"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/weir-agent/weir/internal/system/tcplisten"
)

const (
	firstPassedFD = 3
	maxPassedFDs  = 1024
)

// ListenTCP is like net.Listen, but uses a socket for address that the service manager passed, if
// there is one.
func ListenTCP(address string) (net.Listener, error) {
	l, err := activated(func(got unix.Sockaddr) bool {
		var ip net.IP
		var port int
		switch a := got.(type) {
		case *unix.SockaddrInet4:
			ip, port = a.Addr[:], a.Port
		case *unix.SockaddrInet6:
			ip, port = a.Addr[:], a.Port
		default:
			return false
		}
		want, err := net.ResolveTCPAddr("tcp", address)
		return err == nil && want.Port == port &&
			(want.IP.Equal(ip) || ip.IsUnspecified() && (want.IP == nil || want.IP.IsUnspecified()))
	})
	if l != nil || err != nil {
		return l, err
	}
	return tcplisten.Listen(address)
}

// Activated reports whether the service manager passed this process a socket for path.
func Activated(path string) bool {
	s, _ := activatedAt(path) // Listen reports the error
	return s != nil && s.Close() == nil
}

// activatedAt returns the socket at path that the service manager passed, or nil.
func activatedAt(path string) (*Socket, error) {
	var want unix.Stat_t
	l, err := activated(func(got unix.Sockaddr) bool {
		var st unix.Stat_t
		a, ok := got.(*unix.SockaddrUnix)
		return ok && unix.Lstat(path, &want) == nil && unix.Lstat(a.Name, &st) == nil && idOf(&st) == idOf(&want)
	})
	if l, ok := l.(*net.UnixListener); ok {
		return &Socket{UnixListener: l, path: path, id: idOf(&want), foreign: int(want.Uid) != os.Geteuid()}, nil
	}
	return nil, err
}

// activated returns a listener for the first socket that was passed as in sd_listen_fds(3) and whose
// address matches, or nil. The listener has its own descriptor: once it is closed, connections wait
// in the socket's backlog for the next process.
func activated(matches func(unix.Sockaddr) bool) (net.Listener, error) {
	count, err := strconv.Atoi(os.Getenv("LISTEN_FDS"))
	if err != nil || os.Getenv("LISTEN_PID") != strconv.Itoa(os.Getpid()) {
		return nil, nil
	}
	for fd := firstPassedFD; fd < firstPassedFD+min(count, maxPassedFDs); fd++ {
		unix.CloseOnExec(fd)
		address, err := unix.Getsockname(fd)
		if err != nil || !matches(address) {
			continue
		}
		if kind, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_TYPE); err != nil || kind != unix.SOCK_STREAM {
			continue
		}
		if on, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_ACCEPTCONN); err == nil && on == 0 {
			return nil, fmt.Errorf("socket activation: descriptor %d is not listening: set Accept=no", fd)
		}
		own, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
		if err != nil {
			return nil, fmt.Errorf("socket activation: descriptor %d: %w", fd, err)
		}
		file := os.NewFile(uintptr(own), "activated socket")
		l, err := net.FileListener(file)
		file.Close()
		if err != nil {
			return nil, fmt.Errorf("socket activation: descriptor %d: %w", fd, err)
		}
		return l, nil
	}
	return nil, nil
}
