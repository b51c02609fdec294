//go:build linux || darwin || freebsd

package unixsocket

import (
	"errors"
	"fmt"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/weir-agent/weir/internal/system/ownership"
)

// ErrPassed means that the service manager has made a socket, so only it can make the file again.
var ErrPassed = errors.New("it belongs to the service manager")

// IsReachable reports whether the path still leads to this socket, if only through a link.
func (s *Socket) IsReachable() bool {
	var st unix.Stat_t
	if unix.Stat(s.path, &st) != nil {
		return false
	}
	if idOf(&st) == s.id {
		return true
	}
	// A network or FUSE mount may report another inode for the same file.
	return st.Mode&unix.S_IFMT == unix.S_IFSOCK && isEmulated(s.path)
}

// Rebind returns a new socket at the path of s, whose file is gone or replaced. It is shared as s was, and takes over
// the lock. The caller must still close s, but not during this call.
//
// Rebind is as careful as Listen: it removes only a socket of this user on which nobody listens. It creates no
// directory, because the mode of the old one may have been all that kept other users out.
func (s *Socket) Rebind() (*Socket, error) {
	if s.lock == nil {
		return nil, ErrPassed
	}
	if err := ownership.CheckFolder(filepath.Dir(s.path), true); err != nil {
		return nil, fmt.Errorf("unix socket: %w", err)
	}
	if err := s.renewLock(); err != nil {
		return nil, err
	}
	if err := removeStale(s.path); err != nil {
		return nil, err
	}
	next := &Socket{path: s.path}
	if err := next.listen(); err != nil {
		return nil, err
	}
	if s.mode != "" {
		if err := next.Share(s.mode, s.group); err != nil {
			return nil, errors.Join(err, next.Close(), next.unlink())
		}
	}
	next.lock = s.lock
	s.lock = nil
	return next, nil
}

// renewLock takes the lock again if its file was removed or replaced, because the old lock then keeps nobody out.
func (s *Socket) renewLock() error {
	var held, named unix.Stat_t
	bothExist := unix.Fstat(int(s.lock.Fd()), &held) == nil && unix.Lstat(s.path+lockSuffix, &named) == nil
	if bothExist && idOf(&held) == idOf(&named) {
		return nil
	}
	lock, err := lockBeside(s.path)
	if err != nil {
		return err
	}
	_ = unlock(s.lock) // nobody can open that file any more
	s.lock = lock
	return nil
}
