//go:build linux || darwin

package localtransport

import (
	"context"
	"errors"
	"net"
	"os"
	"syscall"

	"github.com/weir-agent/weir/internal/system/unixsocket"
	"github.com/weir-agent/weir/weida/transport"
)

// ListenUnix creates a socket that only the current user can connect to, and listens on it until
// Close. It fails with ErrSocketPath or an error from unixsocket.Listen.
func ListenUnix(path string, conf Config) (transport.Listener, error) {
	if err := CheckSocket(path); err != nil {
		return nil, err
	}
	socket, err := unixsocket.Listen(path)
	if err != nil {
		return nil, err
	}
	return newListener(unixListener{socket}, conf), nil
}

// ListenUnixFor is like ListenUnix, but lets every user connect, and closes each connection for which
// accepts returns false. A socket that the service manager has passed keeps its mode.
func ListenUnixFor(path string, conf Config, accepts func(transport.Identity) bool) (transport.Listener, error) {
	if err := CheckSocket(path); err != nil {
		return nil, err
	}
	socket, err := unixsocket.Listen(path)
	if err != nil {
		return nil, err
	}
	if !unixsocket.Activated(path) {
		// Listen has checked that no other user can replace the file.
		if err := os.Chmod(path, 0o666); err != nil {
			return nil, errors.Join(err, socket.Close())
		}
	}
	return newListener(authorizingListener{unixListener{socket}, accepts}, conf), nil
}

// ServeUnix listens on a Unix socket that the caller has opened, and closes it with the result.
func ServeUnix(socket net.Listener, conf Config) (transport.Listener, error) {
	if _, isUnix := socket.Addr().(*net.UnixAddr); !isUnix {
		return nil, errNotUnix
	}
	return newListener(unixListener{socket}, conf), nil
}

var errNotUnix = errors.New("localtransport: the listener is not on a Unix socket")

// authorizingListener refuses a peer before it can occupy a place among the unbound connections.
type authorizingListener struct {
	unixListener
	accepts func(transport.Identity) bool
}

func (l authorizingListener) accept() (conn, error) {
	for {
		nc, err := l.unixListener.accept()
		if err != nil {
			return nil, err
		}
		peer, err := nc.peer()
		if err == nil && l.accepts(peer) {
			return nc, nil
		}
		_ = nc.Close() // nothing was written
	}
}

// DialUnix connects to the listener on a socket.
func DialUnix(ctx context.Context, path string, conf Config) (transport.Link, error) {
	if err := CheckSocket(path); err != nil {
		return nil, err
	}
	return dial(ctx, connectUnix(path), conf)
}

// connectUnix returns a function that connects to the socket at path.
func connectUnix(path string) func(context.Context) (conn, error) {
	return func(ctx context.Context) (conn, error) {
		var d net.Dialer
		nc, err := d.DialContext(ctx, "unix", path)
		if err != nil {
			return nil, err
		}
		return unixConn{nc.(*net.UnixConn)}, nil
	}
}

type unixListener struct{ net.Listener }

func (d unixListener) accept() (conn, error) {
	nc, err := d.Accept()
	if err != nil {
		return nil, err
	}
	unix, isUnix := nc.(*net.UnixConn)
	if !isUnix {
		return nil, errors.Join(errNotUnix, nc.Close())
	}
	return unixConn{unix}, nil
}

type unixConn struct{ *net.UnixConn }

func (c unixConn) writeBoth(head, payload []byte) (int64, error) {
	bufs := net.Buffers{head, payload}
	return bufs.WriteTo(c.UnixConn)
}

func (c unixConn) tryWrite(b []byte) (int, error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return 0, err
	}
	var n int
	var werr error
	if err := raw.Write(func(fd uintptr) bool {
		n, werr = syscall.Write(int(fd), b)
		return true
	}); err != nil {
		return 0, err
	}
	if errors.Is(werr, syscall.EAGAIN) {
		werr = errWouldBlock
	}
	return max(n, 0), werr
}

func (c unixConn) closed() bool { return unixsocket.Closed(c.UnixConn) }

// waitClosed detects unread data with one more read, which then fails with ECONNRESET.
func (c unixConn) waitClosed(err error) (unread bool) {
	if err == nil {
		unixsocket.WaitClosed(c.UnixConn)
		_, err = c.Read(make([]byte, 1))
	}
	return errors.Is(err, syscall.ECONNRESET)
}

func (c unixConn) peek() (next byte, available bool) {
	raw, err := c.SyscallConn()
	if err != nil {
		return 0, false
	}
	var buf [1]byte
	n := 0
	err = raw.Control(func(fd uintptr) {
		n, _, _ = syscall.Recvfrom(int(fd), buf[:], syscall.MSG_PEEK|syscall.MSG_DONTWAIT)
	})
	return buf[0], err == nil && n > 0
}

func (c unixConn) peer() (transport.Identity, error) {
	cred, err := unixsocket.Peer(c.UnixConn)
	return transport.Identity{Kind: transport.IdentityLocal, UID: cred.UID, GID: cred.GID, PID: cred.PID}, err
}
