//go:build linux || darwin

package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"math/bits"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/weir-agent/weir/internal/filesystem"
	"github.com/weir-agent/weir/internal/ownership"
)

// Permissions of new files and directories, before the umask.
const (
	fileMode fs.FileMode = 0o600
	dirMode  fs.FileMode = 0o700
)

// openFlags keep an open from blocking on a FIFO or acquiring a controlling terminal. os.Root adds
// O_CLOEXEC and O_NOFOLLOW.
const openFlags = syscall.O_NONBLOCK | syscall.O_NOCTTY | largeFile

// maxLockTries limits Lock's retries when the file disappears between the create and the open.
const maxLockTries = 8

// Dir implements FS on a directory tree of the operating system.
//
// os.Root confines operations to the directory, but follows symlinks within it, even with
// O_NOFOLLOW. Dir therefore calls lstat before each open, and checks that it opened the same file.
// It keeps only the top directory open.
type Dir struct {
	root *os.Root
	path string // absolute, so that Check still works after a chdir
	// checkFiles refuses to open a file for writing if other users can modify it.
	checkFiles bool
}

var _ FS = (*Dir)(nil)

// OpenDir opens an existing directory. The path may contain symlinks, but if its last element is
// one, OpenDir fails with syscall.ENOTDIR. The caller must close the Dir.
func OpenDir(dir string) (*Dir, error) {
	dir = filepath.Clean(dir)
	seen, err := os.Lstat(dir)
	if err != nil {
		return nil, pathError("opendir", dir, err)
	}
	if !seen.IsDir() {
		return nil, pathError("opendir", dir, syscall.ENOTDIR)
	}
	root, err := os.OpenRoot(dir)
	if err == nil {
		root, err = sameDir(root, seen)
	}
	if err != nil {
		return nil, pathError("opendir", dir, err)
	}
	path, err := filepath.Abs(dir)
	if err != nil {
		return nil, errors.Join(pathError("opendir", dir, err), root.Close())
	}
	return &Dir{root: root, path: path}, nil
}

// OpenPrivate is like OpenDir, but returns ownership.ErrForeign unless only this user and root can
// modify the directory.
func OpenPrivate(dir string) (*Dir, error) { return openOwn(dir, false) }

// OpenShared is like OpenPrivate, but allows other users to create files in the directory as long
// as they cannot replace this user's. Opening a file for writing fails with ownership.ErrForeign if
// other users can modify it.
func OpenShared(dir string) (*Dir, error) { return openOwn(dir, true) }

func openOwn(dir string, shared bool) (*Dir, error) {
	d, err := OpenDir(dir)
	if err != nil {
		return nil, err
	}
	if err := ownership.CheckFolder(dir, shared); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	d.checkFiles = shared
	return d, nil
}

// Close releases the directory. Open files and locks are not affected.
func (d *Dir) Close() error { return d.root.Close() }

// Create implements FS.
func (d *Dir) Create(name string) (File, error) {
	f, err := d.create(name)
	if err != nil {
		return nil, pathError("create", name, err)
	}
	return newFile(f)
}

// Open implements FS.
func (d *Dir) Open(name string) (File, error) {
	f, err := d.open(name, os.O_RDWR)
	if err != nil {
		return nil, pathError("open", name, err)
	}
	return newFile(f)
}

// OpenRead implements FS.
func (d *Dir) OpenRead(name string) (File, error) {
	f, err := d.open(name, os.O_RDONLY)
	if err != nil {
		return nil, pathError("open", name, err)
	}
	return newFile(f)
}

// Mkdir implements FS.
func (d *Dir) Mkdir(name string) error {
	dir, err := d.parent(name)
	if err != nil {
		return pathError("mkdir", name, err)
	}
	defer dir.Close()
	if err := dir.Mkdir(path.Base(name), dirMode); err != nil {
		return pathError("mkdir", name, err)
	}
	return nil
}

// Rename implements FS. Across directories, it links the new name and unlinks the old one. A crash or
// error in between leaves both names. Without links, it depends on the file system's own rename.
func (d *Dir) Rename(oldname, newname string) error {
	if err := d.rename(oldname, newname); err != nil {
		return fmt.Errorf("vfs: %w", &os.LinkError{Op: "rename", Old: oldname, New: newname, Err: cause(err)})
	}
	return nil
}

func (d *Dir) rename(oldname, newname string) error {
	from, err := d.parentFile(oldname)
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := d.parentFile(newname)
	if err != nil {
		return err
	}
	defer to.Close()
	if info, err := d.root.Lstat(oldname); err != nil {
		return err
	} else if !info.Mode().IsRegular() {
		return ErrNotRegular
	}
	return onFDs(from, to, func(oldfd, newfd int) error {
		if path.Dir(oldname) != path.Dir(newname) {
			return linkThenUnlink(oldfd, path.Base(oldname), newfd, path.Base(newname), to.Sync)
		}
		return renameNoReplace(oldfd, path.Base(oldname), newfd, path.Base(newname))
	})
}

// Remove implements FS.
func (d *Dir) Remove(name string) error {
	dir, err := d.parent(name)
	if err != nil {
		return pathError("remove", name, err)
	}
	defer dir.Close()
	if err := dir.Remove(path.Base(name)); err != nil {
		return pathError("remove", name, err)
	}
	return nil
}

// ReadDir implements FS. Entries removed during the call are omitted.
func (d *Dir) ReadDir(name string) ([]Entry, error) {
	entries, err := d.readDir(name)
	if err != nil {
		return nil, pathError("readdir", name, err)
	}
	return entries, nil
}

func (d *Dir) readDir(name string) ([]Entry, error) {
	dir, err := d.dir(name)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	f, err := dir.Open(".")
	if err != nil {
		return nil, err
	}
	defer f.Close()
	names, err := f.Readdirnames(-1)
	if err != nil {
		return nil, err
	}
	slices.Sort(names)
	entries := make([]Entry, 0, len(names))
	for _, n := range names {
		info, err := dir.Lstat(n)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		e := Entry{Name: n, Mode: info.Mode()}
		if e.Mode.IsRegular() {
			e.Size = info.Size()
		}
		entries = append(entries, e)
	}
	return entries, nil
}

// SyncDir implements FS.
func (d *Dir) SyncDir(name string) error {
	f, err := d.dirFile(name)
	if err != nil {
		return pathError("syncdir", name, err)
	}
	// Nothing was written through this handle, so a close error does not matter.
	defer f.Close()
	if err := f.Sync(); err != nil {
		return filesystem.ExplainDirSync(pathError("syncdir", name, err), filepath.Join(d.path, name))
	}
	return nil
}

// Lock implements FS with flock, so the lock is released however the process exits.
func (d *Dir) Lock(name string) (Lock, error) {
	l := &dirLock{dir: d, name: name}
	if err := l.take(); err != nil {
		return nil, pathError("lock", name, err)
	}
	return l, nil
}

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

func (d *Dir) openOrCreate(name string) (*os.File, error) {
	var err error
	for range maxLockTries {
		var f *os.File
		f, err = d.create(name)
		if errors.Is(err, fs.ErrExist) {
			f, err = d.open(name, os.O_RDWR)
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return f, err
		}
	}
	return nil, err
}

// Space implements FS.
func (d *Dir) Space() (free, total int64, err error) {
	f, err := d.dirFile(".")
	if err != nil {
		return 0, 0, pathError("space", ".", err)
	}
	defer f.Close()
	err = onFD(f, func(fd int) error {
		var err error
		free, total, err = space(fd)
		return err
	})
	if err != nil {
		return 0, 0, pathError("space", ".", err)
	}
	return free, total, nil
}

// create creates a regular file. O_EXCL makes it fail if the name exists, even as a symlink.
func (d *Dir) create(name string) (*os.File, error) {
	dir, err := d.parent(name)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return dir.OpenFile(path.Base(name), os.O_RDWR|os.O_CREATE|os.O_EXCL|openFlags, fileMode)
}

// open opens an existing regular file without following symlinks.
func (d *Dir) open(name string, flag int) (*os.File, error) {
	dir, err := d.parent(name)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	seen, err := dir.Lstat(path.Base(name))
	if err != nil {
		return nil, err
	}
	if !seen.Mode().IsRegular() {
		return nil, ErrNotRegular
	}
	f, err := dir.OpenFile(path.Base(name), flag|openFlags, 0)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err == nil && !os.SameFile(seen, info) {
		err = ErrNotRegular // replaced between the lstat and the open
	}
	if err == nil && d.checkFiles && flag == os.O_RDWR {
		err = ownership.CheckFile(filepath.Join(d.path, name), info)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// parent opens the directory that contains name, which must not be ".".
func (d *Dir) parent(name string) (*os.Root, error) {
	if name == "." || !fs.ValidPath(name) {
		return nil, fs.ErrInvalid
	}
	return d.dir(path.Dir(name))
}

// dir opens a directory one path element at a time, and refuses symlinks. The caller must close it.
func (d *Dir) dir(name string) (*os.Root, error) {
	if !fs.ValidPath(name) {
		return nil, fs.ErrInvalid
	}
	if name == "." {
		return d.root.OpenRoot(".")
	}
	at := d.root
	for element := range strings.SplitSeq(name, "/") {
		next, err := subdir(at, element)
		if at != d.root {
			at.Close() // read only
		}
		if err != nil {
			return nil, err
		}
		at = next
	}
	return at, nil
}

func (d *Dir) parentFile(name string) (*os.File, error) {
	if name == "." || !fs.ValidPath(name) {
		return nil, fs.ErrInvalid
	}
	return d.dirFile(path.Dir(name))
}

func (d *Dir) dirFile(name string) (*os.File, error) {
	dir, err := d.dir(name)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return dir.Open(".")
}

func subdir(at *os.Root, element string) (*os.Root, error) {
	seen, err := at.Lstat(element)
	if err != nil {
		return nil, err
	}
	if !seen.IsDir() {
		return nil, syscall.ENOTDIR
	}
	next, err := at.OpenRoot(element)
	if err != nil {
		return nil, err
	}
	return sameDir(next, seen)
}

// sameDir returns root if it is the same directory as seen. Otherwise it closes root.
func sameDir(root *os.Root, seen fs.FileInfo) (*os.Root, error) {
	info, err := root.Stat(".")
	if err == nil && !os.SameFile(seen, info) {
		err = syscall.ENOTDIR // replaced between the lstat and the open
	}
	if err != nil {
		return nil, errors.Join(err, root.Close())
	}
	return root, nil
}

// pathError wraps err with the operation and name that the caller used.
func pathError(op, name string, err error) error {
	return fmt.Errorf("vfs: %w", &fs.PathError{Op: op, Path: name, Err: cause(err)})
}

// cause strips the operation and path that package os adds to an error.
func cause(err error) error {
	switch e := err.(type) {
	case *fs.PathError:
		return e.Err
	case *os.LinkError:
		return e.Err
	case *os.SyscallError:
		return e.Err
	}
	return err
}

// blockBytes returns n*size, capped at math.MaxInt64.
func blockBytes(n, size uint64) int64 {
	hi, lo := bits.Mul64(n, size)
	if hi != 0 || lo > math.MaxInt64 {
		return math.MaxInt64
	}
	return int64(lo)
}

// osFile implements File. It inherits ReadAt, WriteAt and Close from os.File, so WriteAt continues
// after a short write, and returns the partial count on error.
type osFile struct {
	*os.File
	conn syscall.RawConn
}

var _ File = (*osFile)(nil)

// newFile takes ownership of f.
func newFile(f *os.File) (File, error) {
	conn, err := f.SyscallConn()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &osFile{File: f, conn: conn}, nil
}

// SyncData implements File.
func (f *osFile) SyncData() error { return f.control("syncdata", syncData) }

// Preallocate implements File. The caller must not extend the file at the same time.
func (f *osFile) Preallocate(off, n int64) error {
	if off < 0 || n <= 0 || off > math.MaxInt64-n {
		return pathError("preallocate", f.Name(), syscall.EINVAL)
	}
	return f.control("preallocate", func(fd int) error { return preallocate(fd, off, n) })
}

// Size implements File.
func (f *osFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// Links implements File.
func (f *osFile) Links() (n int, err error) {
	err = f.control("links", func(fd int) (err error) {
		n, err = links(fd)
		return err
	})
	return n, err
}

func statLinks(fd int) (int, error) {
	var st unix.Stat_t
	err := retryEINTR(func() error { return unix.Fstat(fd, &st) })
	return int(st.Nlink), err
}

// control runs call on the descriptor, and keeps it open meanwhile.
func (f *osFile) control(op string, call func(fd int) error) error {
	if err := onConn(f.conn, call); err != nil {
		return pathError(op, f.Name(), err)
	}
	return nil
}

func onFD(f *os.File, call func(fd int) error) error {
	conn, err := f.SyscallConn()
	if err != nil {
		return err
	}
	return onConn(conn, call)
}

func onFDs(a, b *os.File, call func(fdA, fdB int) error) error {
	return onFD(a, func(fdA int) error {
		return onFD(b, func(fdB int) error { return call(fdA, fdB) })
	})
}

func onConn(conn syscall.RawConn, call func(fd int) error) error {
	var failure error
	if conn.Control(func(fd uintptr) { failure = call(int(fd)) }) != nil {
		return fs.ErrClosed // Control fails only if the file is closed
	}
	return failure
}

// retryEINTR retries a call that a signal interrupted. Retrying a rename that already took effect
// can produce a false error, but never a false success.
func retryEINTR(call func() error) error {
	for {
		if err := call(); err != unix.EINTR {
			return err
		}
	}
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

// linkThenUnlink moves a file without replacing, in two steps, and calls between after the first.
// If it cannot link, it renames. A copy would not do: the file may be unreadable, or the disk full.
func linkThenUnlink(olddir int, oldname string, newdir int, newname string, between func() error) error {
	err := retryEINTR(func() error { return unix.Linkat(olddir, oldname, newdir, newname, 0) })
	if err != nil { // mounts without links answer EPERM, ENOSYS, EXDEV or even EIO
		if err := checkThenRename(olddir, oldname, newdir, newname); err != nil {
			return err
		}
		return between()
	}
	if err := between(); err != nil {
		return err
	}
	return retryEINTR(func() error { return unix.Unlinkat(olddir, oldname, 0) })
}

// checkThenRename renames without replacing, where the file system has no flag for that. The caller's
// lock keeps the name free between the two steps. A link and an unlink would need no lock, but FUSE
// then takes a descriptor of the old name for one of a deleted file.
func checkThenRename(olddir int, oldname string, newdir int, newname string) error {
	var st unix.Stat_t
	err := retryEINTR(func() error { return unix.Fstatat(newdir, newname, &st, unix.AT_SYMLINK_NOFOLLOW) })
	if err == nil {
		return unix.EEXIST
	}
	if err != unix.ENOENT {
		return err
	}
	return retryEINTR(func() error { return unix.Renameat(olddir, oldname, newdir, newname) })
}

// extend makes the file at least size bytes long.
func extend(fd int, size int64) error {
	var st unix.Stat_t
	if err := retryEINTR(func() error { return unix.Fstat(fd, &st) }); err != nil {
		return err
	}
	if st.Size >= size {
		return nil
	}
	return retryEINTR(func() error { return unix.Ftruncate(fd, size) })
}
