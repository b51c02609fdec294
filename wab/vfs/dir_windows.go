package vfs

import (
	"crypto/rand"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/windows"

	"github.com/weir-agent/weir/internal/system/durabledir"
	"github.com/weir-agent/weir/internal/system/ownership"
)

// Windows does not let an open directory or its parents be renamed, so the calls in this file can use whole paths.

const (
	openFlags = 0
	// shareAll lets a file be renamed and deleted while it is open.
	shareAll = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE
	// removedPrefix begins the name of a removed file until its last handle is closed.
	removedPrefix = ".weir-removed-"
)

// isHidden reports whether a name belongs to Dir, and not to its user.
func isHidden(name string) bool { return name == dirLockName || strings.HasPrefix(name, removedPrefix) }

// modeOf omits the bits of the group and of others, which package os invents.
func modeOf(info fs.FileInfo) fs.FileMode {
	if info.IsDir() {
		return info.Mode().Type() | dirMode
	}
	return info.Mode().Type() | info.Mode()&fileMode
}

// lstat describes an entry of dir, whose name within d is parent. dir.Lstat has the current size of an open file, but
// needs read access, which another program can deny.
func (d *Dir) lstat(dir *os.Root, parent, name string) (info fs.FileInfo, err error) {
	err = whileBusy(func() error {
		info, err = dir.Lstat(name)
		if isBusy(err) {
			info, err = os.Lstat(filepath.Join(d.path, parent, name))
		}
		return err
	})
	return info, err
}

// pathOf returns the path of name, if its parent exists and is not reached through a link.
func (d *Dir) pathOf(name string) (string, error) {
	local, err := filepath.Localize(name) // refuses backslashes, streams and devices such as NUL
	if err != nil {
		return "", fs.ErrInvalid
	}
	parent, err := d.parent(name)
	if err != nil {
		return "", err
	}
	return filepath.Join(d.path, local), parent.Close()
}

// create creates a regular file. It fails if the name exists, even as a link.
func (d *Dir) create(name string) (*os.File, error) {
	full, err := d.pathOf(name)
	if err != nil {
		return nil, err
	}
	if _, err := os.Lstat(full); err == nil { // for a directory, CreateFile would only deny access
		return nil, syscall.EEXIST
	}
	return d.openPrivateFile(full, shareAll, windows.CREATE_NEW)
}

// openPrivateFile opens a file for reading and writing. One that it creates is private to the accounts of d.
func (d *Dir) openPrivateFile(full string, share, disposition uint32) (*os.File, error) {
	name, err := windows.UTF16PtrFromString(full)
	if err != nil {
		return nil, err
	}
	private, err := ownership.PrivateIn(d.path)
	if err != nil {
		return nil, err
	}
	const access = windows.GENERIC_READ | windows.GENERIC_WRITE
	var h windows.Handle
	err = whileBusy(func() error {
		h, err = windows.CreateFile(name, access, share, private, disposition, windows.FILE_FLAG_OPEN_REPARSE_POINT, 0)
		return err
	})
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(h), full), nil
}

// Mkdir implements FS.
func (d *Dir) Mkdir(name string) error {
	full, err := d.pathOf(name)
	if err == nil {
		err = ownership.MkdirIn(d.path, full)
	}
	if err != nil {
		return pathError("mkdir", name, err)
	}
	return nil
}

func (d *Dir) rename(oldname, newname string) error {
	from, err := d.pathOf(oldname)
	if err != nil {
		return err
	}
	to, err := d.pathOf(newname)
	if err != nil {
		return err
	}
	info, err := os.Lstat(from)
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() {
		return ErrNotRegular
	}
	if _, err := os.Lstat(to); err == nil { // MoveFileEx would accept the file's own name
		return syscall.EEXIST
	}
	// Microsoft does not say what flushing a directory guarantees, so the file's own metadata is flushed too.
	f, err := d.openPrivateFile(from, shareAll, windows.OPEN_EXISTING)
	if err != nil {
		return err
	}
	defer f.Close() // nothing was written through it
	if err := move(from, to, windows.MOVEFILE_WRITE_THROUGH); err != nil {
		return err
	}
	return f.Sync()
}

// move renames without replacing.
func move(from, to string, flags uint32) error {
	oldname, err := windows.UTF16PtrFromString(from)
	if err != nil {
		return err
	}
	newname, err := windows.UTF16PtrFromString(to)
	if err != nil {
		return err
	}
	return whileBusy(func() error { return windows.MoveFileEx(oldname, newname, flags) })
}

// Remove implements FS.
func (d *Dir) Remove(name string) error {
	if err := d.remove(name); err != nil {
		return pathError("remove", name, err)
	}
	return nil
}

// remove renames a file first, because DeleteFile may leave its name taken for as long as anybody has it open.
func (d *Dir) remove(name string) error {
	full, err := d.pathOf(name)
	if err != nil {
		return err
	}
	info, err := os.Lstat(full)
	if err != nil {
		return err
	}
	if info.Mode().IsRegular() {
		removed := filepath.Join(d.path, removedPrefix+rand.Text())
		err := move(full, removed, 0)
		if isBusy(err) {
			return err
		}
		if err == nil { // a full disk may have no room for the name
			full = removed
		}
	}
	return whileBusy(func() error { return os.Remove(full) })
}

// finishRemovals deletes what a crash has left of removed files. After an error, the next lock tries again.
func (d *Dir) finishRemovals() {
	entries, _ := os.ReadDir(d.path)
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), removedPrefix) {
			_ = os.Remove(filepath.Join(d.path, e.Name()))
		}
	}
}

// SyncDir implements FS. Windows does not promise that a directory can be flushed, and network shares refuse it. That
// is no error, because a rename is written through, and flushes its file too.
func (d *Dir) SyncDir(name string) error {
	dir, err := d.dir(name)
	if err != nil {
		return pathError("syncdir", name, err)
	}
	defer dir.Close()
	full := filepath.Join(d.path, name)
	var f *os.File
	err = whileBusy(func() error {
		f, err = durabledir.OpenForSync(full)
		return err
	})
	if err != nil {
		return pathError("syncdir", name, err)
	}
	defer f.Close() // nothing was written through it
	if err := durabledir.Flush(f); err != nil {
		return pathError("syncdir", name, err)
	}
	return nil
}

// Space implements FS. Both figures follow the user's quota.
func (d *Dir) Space() (free, total int64, err error) {
	name, err := windows.UTF16PtrFromString(d.path + `\`) // the name of a share needs the backslash
	var available, size uint64
	if err == nil {
		err = windows.GetDiskFreeSpaceEx(name, &available, &size, nil)
	}
	if err != nil {
		return 0, 0, pathError("space", ".", err)
	}
	return int64(available), int64(size), nil
}
