//go:build linux || darwin || freebsd

package unixsocket

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/weir-agent/weir/internal/system/filesystem"
	"github.com/weir-agent/weir/internal/system/ownership"
)

// ErrInUse means that another process is listening on the socket, or is about to.
var ErrInUse = errors.New("unix socket: already in use")

const (
	lockSuffix = ".lock"
	socketMode = 0o600
	// backlog is how many connections may wait to be accepted.
	backlog = 4096
)

// Socket is a listening Unix socket that this process owns.
//
// The owner holds an flock on PATH.lock until Close, so if several processes start concurrently,
// exactly one succeeds. The lock file is never removed, since that would let two processes lock
// different files with the same name. The socket is created so that no other user can connect at
// any point:
//
//  1. socket(2), then fchmod to 0600: Linux creates the file with the mode of the socket's inode;
//  2. bind(2): the file exists, but connect(2) is refused until listen(2);
//  3. lstat(2) verifies that the file is a socket, is ours and has mode 0600;
//  4. listen(2).
type Socket struct {
	*net.UnixListener
	path string
	lock *os.File // nil if the service manager passed the socket, and so owns the path
	id   fileID
	// foreign is set for such a socket if its file belongs to another user.
	foreign bool
	// narrowedTo is set if Share has taken access away from somebody.
	narrowedTo *audience
	// mode and group are the arguments of Share, which Rebind repeats.
	mode, group string

	once sync.Once
	err  error // result of Close
}

// fileID identifies a file.
type fileID struct{ dev, ino uint64 }

// Listen locks path, removes a stale socket and listens. The directory must exist. Listen returns
// ErrInUse if another process owns the path. If something other than a socket is there, Listen
// leaves it alone and fails. If the service manager passed a socket for path, Listen returns that,
// and Close leaves it in place.
func Listen(path string) (*Socket, error) {
	if err := CheckPath(path); err != nil {
		return nil, err
	}
	// Anyone who can write to the directory can replace the socket.
	if err := ownership.CheckFolder(filepath.Dir(path), true); err != nil {
		return nil, fmt.Errorf("unix socket: %w", err)
	}
	if s, err := activatedAt(path); s != nil || err != nil {
		return s, err
	}
	lock, err := lockBeside(path)
	if err != nil {
		return nil, err
	}
	s := &Socket{path: path, lock: lock}
	if err := removeStale(path); err != nil {
		return nil, errors.Join(err, unlock(lock))
	}
	if err := s.listen(); err != nil {
		return nil, errors.Join(err, unlock(lock))
	}
	return s, nil
}

// lockBeside locks a socket path without blocking, and returns ErrInUse if another process holds
// the lock. The lock file must be a regular file owned by this user, not a symlink.
func lockBeside(path string) (*os.File, error) {
	name := path + lockSuffix
	fd, err := unix.Open(name, unix.O_RDWR|unix.O_CREAT|unix.O_NOFOLLOW|unix.O_CLOEXEC|unix.O_NONBLOCK, socketMode)
	if err != nil {
		return nil, fmt.Errorf("unix socket: open the lock %s: %w", name, err)
	}
	file := os.NewFile(uintptr(fd), name)
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return nil, errors.Join(fmt.Errorf("unix socket: stat the lock %s: %w", name, err), file.Close())
	}
	if err := checkLockFile(name, &st, os.Geteuid()); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	if err := unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB); err != nil {
		if errors.Is(err, unix.EWOULDBLOCK) {
			err = fmt.Errorf("%w: another process holds %s", ErrInUse, name)
		} else {
			err = fmt.Errorf("unix socket: lock %s: %w", name, filesystem.ExplainLock(err, filepath.Dir(name)))
		}
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

// unlock releases and closes a lock. Closing alone would leave it held by a child process between fork and exec.
func unlock(lock *os.File) error {
	_ = unix.Flock(int(lock.Fd()), unix.LOCK_UN) // closing the last copy unlocks too
	return lock.Close()
}

// removeStale removes a socket that this user owns and that has no listener. Anything else at path
// is left alone and causes an error.
func removeStale(path string) error {
	var st unix.Stat_t
	err := unix.Lstat(path, &st)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return fmt.Errorf("unix socket: stat %s: %w", path, err)
	}
	if err := checkRemovable(path, &st, os.Geteuid()); err != nil {
		return err
	}
	conn, err := net.Dial("unix", path)
	if err == nil {
		return errors.Join(fmt.Errorf("%w: another process is listening at %s", ErrInUse, path), conn.Close())
	}
	if !errors.Is(err, unix.ECONNREFUSED) {
		return fmt.Errorf("unix socket: cannot tell whether %s is in use: %w", path, err)
	}
	if err := unix.Unlink(path); err != nil {
		return fmt.Errorf("unix socket: remove the stale socket %s: %w", path, err)
	}
	return nil
}

func (s *Socket) listen() error {
	fd, err := newSocket()
	if err != nil {
		return fmt.Errorf("unix socket: create a socket: %w", err)
	}
	file := os.NewFile(uintptr(fd), s.path)
	defer file.Close()
	if err := s.bind(fd); err != nil {
		return err
	}
	if err := unix.Listen(fd, backlog); err != nil {
		return errors.Join(fmt.Errorf("unix socket: listen on %s: %w", s.path, err), s.unlink())
	}
	l, err := net.FileListener(file)
	if err != nil {
		return errors.Join(fmt.Errorf("unix socket: listen on %s: %w", s.path, err), s.unlink())
	}
	unixListener, ok := l.(*net.UnixListener)
	if !ok {
		return errors.Join(fmt.Errorf("unix socket: %s is not a Unix socket", s.path), l.Close(), s.unlink())
	}
	s.UnixListener = unixListener
	return nil
}

// bind binds the socket, which does not accept connections yet, and verifies its mode.
func (s *Socket) bind(fd int) error {
	if err := bindPrivate(fd, s.path); err != nil {
		return bindFailed(err, s.path)
	}
	var st unix.Stat_t
	if err := unix.Lstat(s.path, &st); err != nil {
		return fmt.Errorf("unix socket: stat %s: %w", s.path, err)
	}
	s.id = idOf(&st)
	if st.Mode&unix.S_IFMT != unix.S_IFSOCK || int(st.Uid) != os.Geteuid() {
		if isEmulated(s.path) {
			return mountError(fmt.Errorf("unix socket: %s was not created as a socket of this user", s.path), s.path)
		}
		return fmt.Errorf("unix socket: %s was replaced while it was being created", s.path)
	}
	if mode := st.Mode &^ unix.S_IFMT; mode != socketMode {
		return errors.Join(wrongMode(s.path, uint32(mode)), s.unlink())
	}
	return nil
}

// idOf returns a file's id. The type of the device number differs between systems.
func idOf(st *unix.Stat_t) fileID { return fileID{dev: uint64(st.Dev), ino: st.Ino} }

// unlink removes the path if it still refers to this socket.
func (s *Socket) unlink() error {
	var st unix.Stat_t
	if err := unix.Lstat(s.path, &st); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return fmt.Errorf("unix socket: stat %s: %w", s.path, err)
	}
	if idOf(&st) != s.id {
		return nil
	}
	if err := unix.Unlink(s.path); err != nil {
		return fmt.Errorf("unix socket: remove %s: %w", s.path, err)
	}
	return nil
}

// Close stops listening, removes the socket file and releases the lock, in that order, so the next
// owner starts clean. Further calls do nothing.
func (s *Socket) Close() error {
	s.once.Do(func() {
		if s.err = s.UnixListener.Close(); s.lock != nil {
			s.err = errors.Join(s.err, s.unlink(), unlock(s.lock))
		}
	})
	return s.err
}

// Credentials identifies the peer of a socket.
type Credentials struct {
	UID, GID uint32
	// PID is 0 if the kernel does not report it. It is informational and must not be used for
	// authorization.
	PID int32
}

// Peer returns the credentials of the peer: the process that connected or, on the client side, the
// one that listened.
func Peer(nc *net.UnixConn) (Credentials, error) {
	raw, err := nc.SyscallConn()
	if err != nil {
		return Credentials{}, fmt.Errorf("unix socket: peer credentials: %w", err)
	}
	var cred Credentials
	var credErr error
	if err := raw.Control(func(fd uintptr) { cred, credErr = peer(int(fd)) }); err != nil {
		return Credentials{}, fmt.Errorf("unix socket: peer credentials: %w", err)
	}
	if credErr != nil {
		return Credentials{}, fmt.Errorf("unix socket: peer credentials: %w", credErr)
	}
	return cred, nil
}

// DaemonUIDVariable is the environment variable that holds an additional user id that clients
// accept as the listener.
const DaemonUIDVariable = "WEIR_DAEMON_UID"

// CheckListener returns an error if the process listening at path belongs to an unexpected user.
// The rule is in docs/spec/wire.md, "Who listens".
func CheckListener(nc *net.UnixConn, path string) error {
	cred, err := Peer(nc)
	if err != nil {
		return err
	}
	if cred.UID == 0 || int(cred.UID) == os.Geteuid() ||
		strconv.FormatUint(uint64(cred.UID), 10) == os.Getenv(DaemonUIDVariable) {
		return nil
	}
	if owner, ok := ownership.FolderOwner(filepath.Dir(path)); ok && owner == cred.UID {
		return nil
	}
	return fmt.Errorf("unix socket: user id %d listens at %s and is not trusted; if that user is expected, set %s=%d",
		cred.UID, path, DaemonUIDVariable, cred.UID)
}
