// Package folder is a part of package wab, which programs use instead.
//
// It manages a log's data directory: its lock, its id and its free space.
package folder

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/wab/vfs"
)

const (
	lockName     = "LOCK"
	instanceName = "instance"
)

// Folder is a locked data directory.
type Folder struct {
	vfs.FS
	// Instance is the directory's id, which ties the cursor files to it.
	Instance uint64

	// MinFree is the low-space threshold in bytes. A negative value disables it. SetMinFree overrides it.
	MinFree int64

	retry time.Duration
	locks [2]vfs.Lock // on the directory and on the lock file

	changedMinFree  atomic.Pointer[int64]
	lowSpace, moved atomic.Bool
	mu              sync.Mutex // held during Check's I/O
	lastCheck       time.Time  // guarded by mu
}

// minCheckPause is the minimum interval between checks.
const minCheckPause = 250 * time.Millisecond

// Check verifies the locks and refreshes Moved and LowSpace. It returns any lock error. If the last
// check was too recent, it does nothing and returns false.
func (f *Folder) Check() (checked bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Since(f.lastCheck) < minCheckPause {
		return false, nil
	}
	f.lastCheck = time.Now()
	if err := f.CheckLocks(); err != nil {
		f.moved.Store(f.moved.Load() || errors.Is(err, vfs.ErrMoved))
		return true, err
	}
	f.moved.Store(false)
	if free, _, err := f.Space(); err == nil {
		f.lowSpace.Store(free < f.minFree())
	}
	return true, nil
}

func (f *Folder) minFree() int64 {
	if n := f.changedMinFree.Load(); n != nil {
		return *n
	}
	return f.MinFree
}

// SetMinFree changes the threshold while the folder is in use, and refreshes LowSpace.
func (f *Folder) SetMinFree(n int64) {
	if n == f.minFree() {
		return
	}
	f.changedMinFree.Store(&n)
	free, _, err := f.Space()
	f.lowSpace.Store(err == nil && free < n)
}

// Moved reports whether the directory was removed, moved or replaced.
func (f *Folder) Moved() bool { return f.moved.Load() }

// LowSpace reports whether there is less free space than MinFree.
func (f *Folder) LowSpace() bool { return f.lowSpace.Load() }

// CheckSpace returns an error if n more bytes would leave less free space than MinFree.
func (f *Folder) CheckSpace(n int64) error {
	minFree := f.minFree()
	if minFree < 0 {
		return nil
	}
	free, _, err := f.Space()
	if err != nil {
		return fmt.Errorf("wab: free space: %w", err)
	}
	if free-n < minFree {
		return fmt.Errorf("%d more bytes would leave %d bytes free, min_free_bytes is %d: %w", n, free-n, minFree,
			syscall.ENOSPC)
	}
	return nil
}

// Lock locks the directory, or returns vfs.ErrLocked if another process holds the lock. retry is
// how long failed reads are retried.
func Lock(fsys vfs.FS, retry time.Duration) (*Folder, error) {
	f := &Folder{FS: fsys, retry: retry}
	// Lock the directory itself too: if the lock file were deleted, a second daemon would just
	// create a new one.
	for i, name := range []string{".", lockName} {
		lock, err := fsys.Lock(name)
		if err != nil {
			return nil, errors.Join(fmt.Errorf("wab: lock the data directory: %w", err), f.Unlock())
		}
		f.locks[i] = lock
	}
	return f, nil
}

// CheckLocks returns nil if the directory is still in place and locked, and vfs.ErrMoved if it was
// removed, moved or replaced.
func (f *Folder) CheckLocks() error {
	for _, lock := range f.locks {
		if err := lock.Check(); err != nil {
			return err
		}
	}
	return nil
}

// Unlock releases the locks.
func (f *Folder) Unlock() error {
	var errs []error
	for _, lock := range f.locks {
		if lock != nil {
			errs = append(errs, lock.Close())
		}
	}
	f.locks = [2]vfs.Lock{}
	return errors.Join(errs...)
}

// Retry retries read for a limited time while it returns a segfile.ReadError, so that files read
// only at startup survive a transient error such as a multipath failover.
func (f *Folder) Retry(read func() error) error {
	const tries = 5
	for try := 1; ; try++ {
		err := read()
		if try == tries || !segfile.IsReadError(err) {
			return err
		}
		time.Sleep(f.retry / (tries - 1))
	}
}

// List reads a directory, with retries.
func (f *Folder) List(name string) (entries []vfs.Entry, err error) {
	err = f.Retry(func() (err error) {
		entries, err = f.ReadDir(name)
		return segfile.ReadFailed(err)
	})
	if err != nil {
		return nil, fmt.Errorf("wab: list %s: %w", name, err)
	}
	return entries, nil
}

// SegmentBytes returns the total size of all segment files.
func (f *Folder) SegmentBytes() (sum int64, err error) {
	entries, err := f.List(".")
	if err != nil {
		return 0, err
	}
	for _, dir := range entries {
		if _, ok := segfile.ParseShardDir(dir.Name); !ok || !dir.Mode.IsDir() {
			continue
		}
		files, err := f.List(dir.Name)
		if err != nil {
			return 0, err
		}
		for _, file := range files {
			if _, ok := segfile.ParseName(file.Name); ok && file.Mode.IsRegular() {
				sum += file.Size
			}
		}
	}
	return sum, nil
}

// MoveAside renames an unusable file to "<to>.damaged-N", with the first free N.
func (f *Folder) MoveAside(name, to string) error {
	for n := 1; ; n++ {
		err := f.Rename(name, fmt.Sprintf("%s.damaged-%d", to, n))
		switch {
		case err == nil, errors.Is(err, fs.ErrNotExist): // a file that failed to open may not exist
			return nil
		case !errors.Is(err, fs.ErrExist):
			return fmt.Errorf("wab: move %s aside: %w", name, err)
		}
	}
}

// SyncDirs syncs directories. An earlier process may have been killed between creating an entry and
// syncing it, and new acks will depend on that entry.
func (f *Folder) SyncDirs(dirs ...string) error {
	for _, name := range dirs {
		if err := f.SyncDir(name); err != nil {
			return fmt.Errorf("wab: sync directory %s: %w", name, err)
		}
	}
	return nil
}

// Identify loads the directory's id, or generates one from random. An unreadable or invalid id file
// is moved aside and replaced, which only invalidates the cursor files.
func (f *Folder) Identify(random io.Reader) error {
	err := f.Retry(f.readInstance)
	if err == nil {
		return nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		if err := f.MoveAside(instanceName, instanceName); err != nil {
			return err
		}
	}
	if f.Instance, err = RandomID(random); err != nil {
		return err
	}
	err = vfs.WriteFile(f.FS, instanceName, func(file vfs.File) error {
		_, err := file.WriteAt(fmt.Appendf(nil, "%016x\n", f.Instance), 0)
		return err
	})
	if err != nil {
		return fmt.Errorf("wab: write the instance file: %w", err)
	}
	return nil
}

func (f *Folder) readInstance() error {
	file, err := f.OpenRead(instanceName)
	if err != nil {
		return segfile.ReadFailed(err)
	}
	b := make([]byte, 64)
	n, err := segfile.ReadFull(file, b, 0, false)
	if err := errors.Join(err, file.Close()); err != nil {
		return segfile.ReadFailed(err)
	}
	f.Instance, err = parseInstance(b[:n])
	return err
}

var errInstance = errors.New("wab: the instance file does not contain 16 hex digits")

func parseInstance(b []byte) (uint64, error) {
	text := strings.TrimSuffix(string(b), "\n")
	n, err := strconv.ParseUint(text, 16, 64)
	if err != nil || len(text) != 16 || n == 0 {
		return 0, errInstance
	}
	return n, nil
}

// RandomID returns a random non-zero number.
func RandomID(r io.Reader) (uint64, error) {
	var b [8]byte
	for {
		if _, err := io.ReadFull(r, b[:]); err != nil {
			return 0, fmt.Errorf("wab: read random bytes: %w", err)
		}
		if n := binary.LittleEndian.Uint64(b[:]); n != 0 {
			return n, nil
		}
	}
}
