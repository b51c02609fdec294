//go:build linux || darwin || freebsd

package vfs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/weir-agent/weir/internal/system/filesystem"
)

// dirLock is a lock on a file or on the directory itself. It is not safe for concurrent use.
type dirLock struct {
	dir   *Dir
	name  string
	file  *os.File
	lease *lease // nil unless a server can take the lock away
}

func (l *dirLock) take() (err error) {
	var f *os.File
	if l.name == "." {
		f, err = l.dir.dirFile(".")
	} else {
		f, err = l.dir.openOrCreate(l.name)
	}
	if err != nil {
		return err
	}
	if err := lockFile(f); err != nil {
		return errors.Join(filesystem.ExplainLock(err, l.dir.path), f.Close())
	}
	l.file = f
	l.lease = nil
	if l.name != "." && watchLease(f) {
		l.lease = newLease(f)
	}
	return nil
}

// Check implements Lock.
func (l *dirLock) Check() error {
	path := l.dir.path
	if l.name != "." {
		path = filepath.Join(path, l.name)
	}
	current, err := os.Lstat(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return pathError("lock", l.name, err)
	}
	held, err := l.file.Stat()
	isStale := errors.Is(err, unix.ESTALE) // another NFS client has removed it
	switch {
	case err != nil && !isStale:
	case current != nil && os.SameFile(current, held):
		if l.lease != nil {
			err = l.checkLease()
		}
		if err == nil {
			return nil
		}
	case l.name == ".":
		err = ErrMoved
	default:
		old := l.file
		if err = l.take(); err == nil {
			old.Close() // nothing was written to it
			return nil
		}
		if errors.Is(err, ErrLocked) {
			err = lostLockError{ErrLocked}
		}
	}
	return pathError("lock", l.name, err)
}

// Close implements Lock. It unlocks first, because a child process shares the lock between its fork and its exec.
func (l *dirLock) Close() error {
	_ = onFD(l.file, func(fd int) error { return unix.Flock(fd, unix.LOCK_UN) }) // closing the last copy unlocks too
	return l.file.Close()
}

// lockFile takes an exclusive lock, or fails immediately with ErrLocked.
func lockFile(f *os.File) error {
	return onFD(f, func(fd int) error {
		err := retryEINTR(func() error { return unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB) })
		if err == unix.EWOULDBLOCK {
			return ErrLocked
		}
		return err
	})
}
