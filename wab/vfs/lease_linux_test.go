package vfs

import (
	"errors"
	"os"
	"syscall"
	"testing"
)

// expiredFile reads as the descriptor of a lost NFS lock does.
type expiredFile struct{}

func (expiredFile) ReadAt([]byte, int64) (int, error) {
	return 0, &os.PathError{Op: "read", Err: syscall.EIO}
}

func takeLeased(t *testing.T, dir *Dir) *dirLock {
	t.Helper()
	lock := &dirLock{dir: dir, name: "LOCK"}
	if err := lock.take(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { lock.Close() })
	lock.lease = newLease(lock.file)
	return lock
}

func TestALostLockIsTakenAgainOnlyIfNobodyElseHadIt(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile func(*testing.T, *Dir)
		want      error
	}{
		"nobody":                {func(*testing.T, *Dir) {}, nil},
		"a present holder":      {func(t *testing.T, dir *Dir) { takeLeased(t, dir) }, ErrMoved},
		"a holder that is gone": {func(t *testing.T, dir *Dir) { takeLeased(t, dir).Close() }, ErrMoved},
		"the holder of a new file": {func(t *testing.T, dir *Dir) {
			if err := dir.Remove("LOCK"); err != nil {
				t.Fatal(err)
			}
			takeLeased(t, dir)
		}, ErrMoved},
	} {
		t.Run(name, func(t *testing.T) {
			dir, err := OpenDir(t.TempDir())
			if err != nil {
				t.Fatal(err)
			}
			defer dir.Close()
			lock := takeLeased(t, dir)
			if err := errors.Join(lock.Check(), syscall.Flock(int(lock.file.Fd()), syscall.LOCK_UN)); err != nil {
				t.Fatal(err)
			}
			lock.lease.locked = expiredFile{}
			c.meanwhile(t, dir)
			for range 2 {
				if err := lock.Check(); !errors.Is(err, c.want) {
					t.Fatalf("Check = %v, want %v", err, c.want)
				}
			}
			if c.want != nil {
				return
			}
			if _, err := dir.Lock("LOCK"); !errors.Is(err, ErrLocked) {
				t.Errorf("a second lock: %v", err)
			}
		})
	}
}
