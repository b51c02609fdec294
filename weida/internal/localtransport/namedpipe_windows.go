package localtransport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"runtime"
	"sync"
	"time"
	"unsafe"

	"github.com/Microsoft/go-winio"
	"golang.org/x/sys/windows"

	"github.com/weir-agent/weir/weida/transport"
)

const (
	pipePrefix = `\\.\pipe\`
	// pipeBufferBytes is the kernel buffer size for each direction of a pipe.
	pipeBufferBytes = 64 << 10
	// busyTimeout is how long a dial waits for the listener to create another pipe instance.
	busyTimeout = 5 * time.Second
	// busyWait is the part of busyTimeout spent in WaitNamedPipe, which ignores the context.
	busyWait = 50 * time.Millisecond
	// releaseTimeout is how long ListenPipe waits for the previous listener's clients to
	// disconnect. Windows keeps the pipe until they do.
	releaseTimeout = 2 * time.Second
)

// ListenPipe creates a named pipe and listens on it until Close. Only the current user on this
// machine can open it. Errors include ErrPipeName and ErrPipeInUse.
func ListenPipe(name string, conf Config) (transport.Listener, error) {
	if err := CheckPipe(name); err != nil {
		return nil, err
	}
	user, err := currentUser()
	if err != nil {
		return nil, err
	}
	pipe := &winio.PipeConfig{
		SecurityDescriptor: fmt.Sprintf("O:%[1]sD:P(A;;GA;;;%[1]s)", user),
		InputBufferSize:    pipeBufferBytes, OutputBufferSize: pipeBufferBytes,
	}
	for begun := time.Now(); ; {
		waitErr := waitPipe(pipePrefix+name, releaseTimeout/20)
		if waitErr == nil {
			return nil, fmt.Errorf("%w: %s%s", ErrPipeInUse, pipePrefix, name)
		}
		l, err := winio.ListenPipe(pipePrefix+name, pipe)
		switch {
		case err == nil:
			return newListener(pipeListener{l, PipeAddr(name)}, conf), nil
		case !errors.Is(waitErr, windows.ERROR_SEM_TIMEOUT):
			return nil, err
		case time.Since(begun) > releaseTimeout:
			return nil, fmt.Errorf("%w: %w", ErrPipeInUse, err)
		}
	}
}

var waitNamedPipe = windows.NewLazySystemDLL("kernel32.dll").NewProc("WaitNamedPipeW")

// waitPipe blocks until an instance of the pipe is available. It returns ERROR_SEM_TIMEOUT after
// timeout, and fails immediately if the pipe does not exist.
func waitPipe(path string, timeout time.Duration) error {
	p, err := windows.UTF16PtrFromString(path)
	if err != nil {
		return err
	}
	if ok, _, err := waitNamedPipe.Call(uintptr(unsafe.Pointer(p)), uintptr(timeout.Milliseconds())); ok == 0 {
		return err
	}
	return nil
}

// DialPipe connects to the listener on a named pipe. It fails if the pipe's owner is untrusted,
// because any user can create a pipe under an unused name.
func DialPipe(ctx context.Context, name string, conf Config) (transport.Link, error) {
	if err := CheckPipe(name); err != nil {
		return nil, err
	}
	return dial(ctx, func(ctx context.Context) (conn, error) {
		ctx, cancel := context.WithTimeout(ctx, busyTimeout)
		defer cancel()
		// go-winio polls a busy pipe every 10 ms. waitPipe returns as soon as it is available.
		_ = waitPipe(pipePrefix+name, busyWait)
		nc, err := winio.DialPipeAccessImpLevel(ctx, pipePrefix+name, windows.GENERIC_READ|windows.GENERIC_WRITE,
			winio.PipeImpLevelIdentification)
		if err != nil {
			return nil, err
		}
		c := &pipeConn{pipeFile: nc.(pipeFile), addr: PipeAddr(name), dialled: true}
		if err := c.checkOwner(); err != nil {
			_ = c.Close()
			return nil, err
		}
		return c, nil
	}, conf)
}

type pipeListener struct {
	net.Listener
	addr PipeAddr
}

func (d pipeListener) Addr() net.Addr { return d.addr }

func (d pipeListener) accept() (conn, error) {
	nc, err := d.Accept()
	if err != nil {
		return nil, err
	}
	return &pipeConn{pipeFile: nc.(pipeFile), addr: d.addr}, nil
}

// pipeFile is implemented by go-winio's connections.
type pipeFile interface {
	net.Conn
	Fd() uintptr
}

type pipeConn struct {
	pipeFile
	addr    PipeAddr
	dialled bool

	mu    sync.RWMutex // held while the raw handle is in use
	ended bool
}

var errPipeClosed = fmt.Errorf("localtransport: named pipe: %w", net.ErrClosed)

// withHandle calls f with the raw handle, unless the connection is closed.
func (c *pipeConn) withHandle(f func(h windows.Handle) error) error {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if c.ended {
		return errPipeClosed
	}
	return f(windows.Handle(c.Fd()))
}

func (c *pipeConn) Close() error {
	c.mu.Lock()
	c.ended = true
	c.mu.Unlock()
	return c.pipeFile.Close()
}

func (c *pipeConn) LocalAddr() net.Addr  { return c.addr }
func (c *pipeConn) RemoteAddr() net.Addr { return c.addr }
func (c *pipeConn) CloseWrite() error    { return c.Close() }
func (c *pipeConn) CloseRead() error     { return nil }

// writeBoth reports every failed write as partial, because Windows does not report how much of it
// the peer has read.
func (c *pipeConn) writeBoth(head, payload []byte) (int64, error) {
	n, err := c.Write(append(head, payload...))
	if err != nil {
		n = max(n, 1)
	}
	return int64(n), err
}

// tryWrite starts an overlapped write and cancels it unless it completes immediately. A short
// deadline would not do: on a busy machine it can expire before the write starts.
func (c *pipeConn) tryWrite(b []byte) (int, error) {
	event, err := windows.CreateEvent(nil, 1, 0, nil)
	if err != nil {
		return 0, err
	}
	defer windows.CloseHandle(event)
	// The low bit keeps the result out of go-winio's completion port.
	op := &windows.Overlapped{HEvent: event | 1}
	var pinner runtime.Pinner
	defer pinner.Unpin()
	pinner.Pin(op)
	pinner.Pin(unsafe.SliceData(b))
	var n uint32
	err = c.withHandle(func(h windows.Handle) error {
		if err := windows.WriteFile(h, b, &n, op); !errors.Is(err, windows.ERROR_IO_PENDING) {
			return err
		}
		_ = windows.CancelIoEx(h, op) // fails if the write has completed
		return windows.GetOverlappedResult(h, op, &n, true)
	})
	if n == 0 && errors.Is(err, windows.ERROR_OPERATION_ABORTED) {
		err = errWouldBlock
	}
	return int(n), err
}

var peekNamedPipe = windows.NewLazySystemDLL("kernel32.dll").NewProc("PeekNamedPipe")

func (c *pipeConn) peek() (next byte, available bool) {
	var n uint32
	err := c.withHandle(func(h windows.Handle) error {
		ok, _, err := peekNamedPipe.Call(uintptr(h), uintptr(unsafe.Pointer(&next)), 1,
			uintptr(unsafe.Pointer(&n)), 0, 0)
		if ok != 0 {
			return nil
		}
		return err
	})
	return next, err == nil && n > 0
}

// pipeState is FILE_PIPE_LOCAL_INFORMATION.
type pipeState struct {
	_     [8]uint32
	state uint32
	_     uint32
}

const (
	pipeLocalInformation = 24 // FilePipeLocalInformation
	pipeConnected        = 3  // FILE_PIPE_CONNECTED_STATE
)

// closed queries the pipe's state, the only way to detect a close while unread data remains.
func (c *pipeConn) closed() bool {
	var s pipeState
	err := c.withHandle(func(h windows.Handle) error {
		return windows.NtQueryInformationFile(h, new(windows.IO_STATUS_BLOCK), (*byte)(unsafe.Pointer(&s)),
			uint32(unsafe.Sizeof(s)), pipeLocalInformation)
	})
	return err != nil || s.state != pipeConnected
}

// waitClosed returns immediately: a pipe cannot be half-closed, and Windows does not report whether
// the peer left data unread.
func (c *pipeConn) waitClosed(error) (unread bool) { return false }

func (c *pipeConn) peer() (transport.Identity, error) {
	id := transport.Identity{Kind: transport.IdentityWindows}
	err := c.withHandle(func(h windows.Handle) error {
		ask, user := windows.GetNamedPipeClientProcessId, client
		if c.dialled {
			ask, user = windows.GetNamedPipeServerProcessId, owner
		}
		var pid uint32
		if err := ask(h, &pid); err != nil {
			return err
		}
		id.PID = int32(pid)
		sid, err := user(h)
		if err == nil {
			id.SID = sid.String()
		}
		return err
	})
	if err != nil {
		return id, fmt.Errorf("named pipe: peer credentials: %w", err)
	}
	return id, nil
}

// checkOwner fails unless the pipe is owned by the current user, SYSTEM or Administrators.
func (c *pipeConn) checkOwner() error {
	return c.withHandle(func(h windows.Handle) error {
		sid, err := owner(h)
		if err != nil {
			return fmt.Errorf("named pipe: owner: %w", err)
		}
		user, err := currentUser()
		if err != nil {
			return err
		}
		if sid.Equals(user) || sid.IsWellKnown(windows.WinLocalSystemSid) ||
			sid.IsWellKnown(windows.WinBuiltinAdministratorsSid) {
			return nil
		}
		return fmt.Errorf("named pipe: %s%s is owned by untrusted user %v", pipePrefix, c.addr, sid)
	})
}

func currentUser() (*windows.SID, error) {
	user, err := windows.GetCurrentProcessToken().GetTokenUser()
	if err != nil {
		return nil, fmt.Errorf("named pipe: get current user: %w", err)
	}
	return user.User.Sid, nil
}

// owner returns the pipe's owner.
func owner(h windows.Handle) (*windows.SID, error) {
	sd, err := windows.GetSecurityInfo(h, windows.SE_KERNEL_OBJECT, windows.OWNER_SECURITY_INFORMATION)
	if err != nil {
		return nil, err
	}
	sid, _, err := sd.Owner()
	return sid, err
}

var impersonateNamedPipeClient = windows.NewLazySystemDLL("advapi32.dll").NewProc("ImpersonateNamedPipeClient")

// client returns the user who opened this pipe instance. It only works after the first read.
func client(h windows.Handle) (*windows.SID, error) {
	runtime.LockOSThread()
	if ok, _, err := impersonateNamedPipeClient.Call(uintptr(h)); ok == 0 {
		runtime.UnlockOSThread()
		return nil, err
	}
	var token windows.Token
	err := windows.OpenThreadToken(windows.CurrentThread(), windows.TOKEN_QUERY, true, &token)
	if rerr := windows.RevertToSelf(); rerr != nil {
		return nil, errors.Join(err, rerr) // the thread stays locked and exits with this goroutine
	}
	runtime.UnlockOSThread()
	if err != nil {
		return nil, err
	}
	defer token.Close()
	user, err := token.GetTokenUser()
	if err != nil {
		return nil, err
	}
	return user.User.Sid, nil
}
