package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/windows"

	"github.com/weir-agent/weir/internal/system/filesystem"
)

// dirLockName is the file that is locked in place of the directory, which LockFileEx cannot lock.
const dirLockName = ".weir-lock"

// dirLock is a lock on a file or on the directory itself. It is not safe for concurrent use.
type dirLock struct {
	dir  *Dir
	name string
	file *os.File
}

// lockedByte lies far beyond the end of the file, because others cannot read a locked range, not even for a backup.
func lockedByte() *windows.Overlapped { return &windows.Overlapped{OffsetHigh: 1} }

func (l *dirLock) path() string {
	if l.name == "." {
		return filepath.Join(l.dir.path, dirLockName)
	}
	return filepath.Join(l.dir.path, l.name)
}

func (l *dirLock) open() (*os.File, error) {
	if l.name == "." { // nobody may delete this file, or a second process could lock a new one
		return l.dir.openPrivateFile(l.path(), shareAll&^windows.FILE_SHARE_DELETE, windows.OPEN_ALWAYS)
	}
	return l.dir.openOrCreate(l.name)
}

func (l *dirLock) take() error {
	f, err := l.open()
	if errors.Is(err, windows.ERROR_SHARING_VIOLATION) { // as with a queue, the remedy is to try again later
		return fmt.Errorf("%w: %w", ErrLocked, cause(err))
	}
	if err != nil {
		return err
	}
	const flags = windows.LOCKFILE_EXCLUSIVE_LOCK | windows.LOCKFILE_FAIL_IMMEDIATELY
	err = onFD(f, func(fd int) error { return windows.LockFileEx(windows.Handle(fd), flags, 0, 1, 0, lockedByte()) })
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) {
		err = ErrLocked
	}
	if err != nil {
		return errors.Join(filesystem.ExplainLock(portable(err), l.dir.path), f.Close())
	}
	l.file = f
	l.dir.finishRemovals()
	return nil
}

// Check implements Lock.
func (l *dirLock) Check() error {
	if err := l.check(); err != nil {
		return pathError("lock", l.name, err)
	}
	return nil
}

func (l *dirLock) check() error {
	current, err := os.Lstat(l.path())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	held, err := l.file.Stat()
	switch {
	case err != nil:
		return err
	case current != nil && os.SameFile(current, held):
		return nil
	case l.name == ".":
		return ErrMoved
	}
	old := l.file
	err = l.take()
	if errors.Is(err, ErrLocked) && !isBusy(err) {
		return lostLockError{ErrLocked}
	}
	if err == nil {
		old.Close() // nothing was written to it
	}
	return err
}

// Close implements Lock. It unlocks first, because Windows may release the locks of a closed file only after a while.
func (l *dirLock) Close() error {
	_ = onFD(l.file, func(fd int) error { return windows.UnlockFileEx(windows.Handle(fd), 0, 1, 0, lockedByte()) })
	return l.file.Close()
}
