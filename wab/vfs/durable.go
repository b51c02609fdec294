package vfs

import (
	"errors"
	"io/fs"
	"path"
)

// tempSuffix marks a file that WriteFile has not finished.
const tempSuffix = ".tmp"

// WriteFile atomically and durably creates a file with the contents that fill writes. It replaces
// any leftover temporary file. If name already exists it is kept, because it comes from an earlier
// attempt that failed after the rename.
func WriteFile(fsys FS, name string, fill func(File) error) error {
	temp := name + tempSuffix
	if err := RemoveAny(fsys, temp); err != nil {
		return err
	}
	f, err := CreateIn(fsys, temp)
	if err != nil {
		return err
	}
	if err = fill(f); err == nil {
		err = f.SyncData()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, fsys.Remove(temp))
	}
	if err = fsys.Rename(temp, name); errors.Is(err, fs.ErrExist) {
		err = fsys.Remove(temp)
	}
	if err != nil {
		return err
	}
	return fsys.SyncDir(path.Dir(name))
}

// CreateIn creates a file, and recreates its directory if that was deleted.
func CreateIn(fsys FS, name string) (File, error) {
	f, err := fsys.Create(name)
	if !errors.Is(err, fs.ErrNotExist) {
		return f, err
	}
	if err := MkdirDurable(fsys, path.Dir(name)); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	return fsys.Create(name)
}

// MkdirDurable creates a directory and syncs its parent.
func MkdirDurable(fsys FS, name string) error {
	if err := fsys.Mkdir(name); err != nil {
		return err
	}
	return fsys.SyncDir(path.Dir(name))
}

// RemoveAny removes a file if it exists.
func RemoveAny(fsys FS, name string) error {
	if err := fsys.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
