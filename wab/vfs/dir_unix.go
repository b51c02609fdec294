//go:build linux || darwin || freebsd

package vfs

import (
	"fmt"
	"io/fs"
	"math"
	"math/bits"
	"os"
	"path"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/weir-agent/weir/internal/system/filesystem"
)

// openFlags keep an open from blocking on a FIFO or acquiring a controlling terminal. os.Root adds
// O_CLOEXEC and O_NOFOLLOW.
const openFlags = syscall.O_NONBLOCK | syscall.O_NOCTTY | largeFile

// create creates a regular file. O_EXCL makes it fail if the name exists, even as a symlink.
func (d *Dir) create(name string) (*os.File, error) {
	dir, err := d.parent(name)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return dir.OpenFile(path.Base(name), os.O_RDWR|os.O_CREATE|os.O_EXCL|openFlags, fileMode)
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

// RenameDir gives a directory in the root another name. It fails with fs.ErrExist rather than replace newname, and is
// durable only after SyncDir.
func (d *Dir) RenameDir(oldname, newname string) error {
	if err := d.renameDir(oldname, newname); err != nil {
		return fmt.Errorf("vfs: %w", &os.LinkError{Op: "rename", Old: oldname, New: newname, Err: cause(err)})
	}
	return nil
}

func (d *Dir) renameDir(oldname, newname string) error {
	if path.Dir(oldname) != "." || path.Dir(newname) != "." {
		return fs.ErrInvalid
	}
	root, err := d.dirFile(".")
	if err != nil {
		return err
	}
	defer root.Close()
	// A directory cannot be linked, which renameNoReplace does on some file systems. The check suffices, because a
	// rename replaces only an empty directory.
	return onFDs(root, root, func(fd, _ int) error { return checkThenRename(fd, oldname, fd, newname) })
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

// blockBytes returns n*size, capped at math.MaxInt64.
func blockBytes(n, size uint64) int64 {
	hi, lo := bits.Mul64(n, size)
	if hi != 0 || lo > math.MaxInt64 {
		return math.MaxInt64
	}
	return int64(lo)
}

// Size implements File.
func (f *osFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

func statLinks(fd int) (int, error) {
	var st unix.Stat_t
	err := retryEINTR(func() error { return unix.Fstat(fd, &st) })
	return int(st.Nlink), err
}

func onFDs(a, b *os.File, call func(fdA, fdB int) error) error {
	return onFD(a, func(fdA int) error {
		return onFD(b, func(fdB int) error { return call(fdA, fdB) })
	})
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

// portable returns err, which is already what FS promises.
func portable(err error) error { return err }

// whileBusy makes the call once, because no other process can keep a file from being opened.
func whileBusy(call func() error) error { return call() }

func isHidden(string) bool { return false }

func modeOf(info fs.FileInfo) fs.FileMode { return info.Mode() }

func (*Dir) lstat(dir *os.Root, _, name string) (fs.FileInfo, error) { return dir.Lstat(name) }
