package vfs

import (
	"errors"
	"os"
	"syscall"
	"testing"
)

type failingReader struct{ err error }

func (r failingReader) ReadAt([]byte, int64) (int, error) { return 0, r.err }

func TestALostLockIsLikeAMovedDirectory(t *testing.T) {
	dir, err := OpenDir(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	lock := &dirLock{dir: dir, name: "LOCK"}
	if err := lock.take(); err != nil {
		t.Fatal(err)
	}
	defer lock.Close()

	lock.lease = failingReader{&os.PathError{Op: "read", Err: syscall.EIO}}
	if err := lock.Check(); !errors.Is(err, ErrMoved) {
		t.Errorf("after the lease has expired: %v", err)
	}
	lock.lease = lock.file
	if err := lock.Check(); err != nil {
		t.Errorf("while the lease lasts: %v", err)
	}

	if err := dir.Remove("LOCK"); err != nil {
		t.Fatal(err)
	}
	other, err := dir.Lock("LOCK")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	if err := lock.Check(); !errors.Is(err, ErrMoved) || !errors.Is(err, ErrLocked) {
		t.Errorf("after another process has locked a new file: %v", err)
	}
}
