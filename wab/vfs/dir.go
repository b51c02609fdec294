//go:build linux || darwin || freebsd || windows

package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/weir-agent/weir/internal/system/ownership"
)

// Permissions of new files and directories, before the umask.
const (
	fileMode fs.FileMode = 0o600
	dirMode  fs.FileMode = 0o700
)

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

// Rename implements FS. Across directories, it links the new name and unlinks the old one. A crash or
// error in between leaves both names. Without links, it depends on the file system's own rename,
// as it does on Windows.
func (d *Dir) Rename(oldname, newname string) error {
	if err := d.rename(oldname, newname); err != nil {
		return fmt.Errorf("vfs: %w", &os.LinkError{Op: "rename", Old: oldname, New: newname, Err: portable(cause(err))})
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
	names = slices.DeleteFunc(names, isHidden)
	slices.Sort(names)
	entries := make([]Entry, 0, len(names))
	for _, n := range names {
		info, err := d.lstat(dir, name, n)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		e := Entry{Name: n, Mode: modeOf(info)}
		if e.Mode.IsRegular() {
			e.Size = info.Size()
		}
		entries = append(entries, e)
	}
	return entries, nil
}

// open opens an existing regular file without following symlinks.
func (d *Dir) open(name string, flag int) (f *os.File, err error) {
	err = whileBusy(func() error {
		f, err = d.openOnce(name, flag)
		return err
	})
	return f, err
}

func (d *Dir) openOnce(name string, flag int) (*os.File, error) {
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
	return fmt.Errorf("vfs: %w", &fs.PathError{Op: op, Path: name, Err: portable(cause(err))})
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
