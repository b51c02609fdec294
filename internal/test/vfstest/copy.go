package vfstest

import (
	"errors"
	"io"
	"path"

	"github.com/weir-agent/weir/wab/vfs"
)

// CopyTree durably copies all files and directories of from to to, which must not have them yet.
func CopyTree(to, from vfs.FS) error { return copyDir(to, from, ".") }

func copyDir(to, from vfs.FS, dir string) error {
	entries, err := from.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		name := path.Join(dir, e.Name)
		if !e.Mode.IsDir() {
			err = copyFile(to, from, name)
		} else if err = to.Mkdir(name); err == nil {
			err = copyDir(to, from, name)
		}
		if err != nil {
			return err
		}
	}
	return to.SyncDir(dir)
}

func copyFile(to, from vfs.FS, name string) error {
	in, err := from.OpenRead(name)
	if err != nil {
		return err
	}
	defer in.Close() // read-only
	size, err := in.Size()
	if err != nil {
		return err
	}
	out, err := to.Create(name)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.NewOffsetWriter(out, 0), io.NewSectionReader(in, 0, size))
	return errors.Join(err, out.SyncData(), out.Close())
}
