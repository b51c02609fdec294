package vfstest

import (
	"errors"
	"io"

	"github.com/weir-agent/weir/wab/vfs"
)

// Create implements vfs.FS.
func (in *Injector) Create(name string) (vfs.File, error) {
	return in.open(Create, name, in.inner.Create)
}

// Open implements vfs.FS.
func (in *Injector) Open(name string) (vfs.File, error) {
	return in.open(Open, name, in.inner.Open)
}

// OpenRead implements vfs.FS.
func (in *Injector) OpenRead(name string) (vfs.File, error) {
	return in.open(OpenRead, name, in.inner.OpenRead)
}

func (in *Injector) open(kind Kind, name string, open func(string) (vfs.File, error)) (vfs.File, error) {
	f, err := openHandle(in, Op{Kind: kind, Name: name}, func() (vfs.File, error) { return open(name) })
	if err != nil {
		return nil, err
	}
	return &injectedFile{in: in, inner: f, name: name}, nil
}

// Lock implements vfs.FS. Calls on the returned lock do not count as operations.
func (in *Injector) Lock(name string) (vfs.Lock, error) {
	return openHandle(in, Op{Kind: Lock, Name: name}, func() (vfs.Lock, error) { return in.inner.Lock(name) })
}

// openHandle runs an operation that returns a handle. It closes the handle if a fault makes the
// operation fail after it took effect.
func openHandle[H io.Closer](in *Injector, op Op, make func() (H, error)) (H, error) {
	var handle, none H
	var ok bool
	err := in.do(op, action{full: func() (err error) {
		handle, err = make()
		ok = err == nil
		return err
	}})
	if err == nil {
		return handle, nil
	}
	if ok {
		handle.Close() // the injected error takes precedence
	}
	return none, err
}

// Mkdir implements vfs.FS.
func (in *Injector) Mkdir(name string) error {
	return in.do(Op{Kind: Mkdir, Name: name}, action{full: func() error { return in.inner.Mkdir(name) }})
}

// Rename implements vfs.FS.
func (in *Injector) Rename(oldname, newname string) error {
	return in.do(Op{Kind: Rename, Name: oldname, To: newname}, action{full: func() error {
		return in.inner.Rename(oldname, newname)
	}})
}

// RenameDir is like vfs.Dir.RenameDir, if the wrapped file system has that method. Its kind is Rename.
func (in *Injector) RenameDir(oldname, newname string) error {
	inner, ok := in.inner.(interface{ RenameDir(string, string) error })
	if !ok {
		return errors.ErrUnsupported
	}
	return in.do(Op{Kind: Rename, Name: oldname, To: newname}, action{full: func() error {
		return inner.RenameDir(oldname, newname)
	}})
}

// Remove implements vfs.FS.
func (in *Injector) Remove(name string) error {
	return in.do(Op{Kind: Remove, Name: name}, action{full: func() error { return in.inner.Remove(name) }})
}

// ReadDir implements vfs.FS.
func (in *Injector) ReadDir(name string) (entries []vfs.Entry, err error) {
	err = in.do(Op{Kind: ReadDir, Name: name}, action{full: func() (err error) {
		entries, err = in.inner.ReadDir(name)
		return err
	}})
	return entries, err
}

// SyncDir implements vfs.FS.
func (in *Injector) SyncDir(name string) error {
	full := func() error { return in.inner.SyncDir(name) }
	if d, ok := in.inner.(*Disk); ok {
		mark := d.markDir(name)
		full = func() error { return d.syncDirTo(name, mark) }
	}
	return in.do(Op{Kind: SyncDir, Name: name}, action{full: full})
}

// Space implements vfs.FS.
func (in *Injector) Space() (free, total int64, err error) {
	err = in.do(Op{Kind: Space, Name: "."}, action{full: func() (err error) {
		free, total, err = in.inner.Space()
		return err
	}})
	return free, total, err
}

// injectedFile is a file opened through an Injector.
type injectedFile struct {
	in    *Injector
	inner vfs.File
	name  string
}

var _ vfs.File = (*injectedFile)(nil)

func (f *injectedFile) ReadAt(p []byte, off int64) (n int, err error) {
	op := Op{Kind: ReadAt, Name: f.name, Off: off, Len: int64(len(p))}
	err = f.in.do(op, action{full: func() (err error) {
		n, err = f.inner.ReadAt(p, off)
		return err
	}})
	return n, err
}

func (f *injectedFile) WriteAt(p []byte, off int64) (n int, err error) {
	op := Op{Kind: WriteAt, Name: f.name, Off: off, Len: int64(len(p))}
	err = f.in.do(op, action{
		full: func() (err error) {
			n, err = f.inner.WriteAt(p, off)
			return err
		},
		// The injected error takes precedence.
		short: func(bytes int) { n, _ = f.inner.WriteAt(p[:min(bytes, len(p))], off) },
	})
	return n, err
}

// Close releases the file even if a fault fires, as the operating system does.
func (f *injectedFile) Close() error {
	err := f.in.do(Op{Kind: Close, Name: f.name}, action{full: func() error { return nil }})
	if closeErr := f.inner.Close(); err == nil {
		err = closeErr
	}
	return err
}

func (f *injectedFile) SyncData() error {
	a := action{full: f.inner.SyncData}
	if file, ok := f.inner.(*diskFile); ok {
		mark := file.mark()
		a.full = func() error { return file.settle(mark, false) }
		a.drop = func() error { return file.settle(mark, true) }
	}
	return f.in.do(Op{Kind: SyncData, Name: f.name}, a)
}

func (f *injectedFile) Preallocate(off, n int64) error {
	op := Op{Kind: Preallocate, Name: f.name, Off: off, Len: n}
	return f.in.do(op, action{full: func() error { return f.inner.Preallocate(off, n) }})
}

func (f *injectedFile) Truncate(size int64) error {
	op := Op{Kind: Truncate, Name: f.name, Len: size}
	return f.in.do(op, action{full: func() error { return f.inner.Truncate(size) }})
}

func (f *injectedFile) Size() (size int64, err error) {
	err = f.in.do(Op{Kind: Size, Name: f.name}, action{full: func() (err error) {
		size, err = f.inner.Size()
		return err
	}})
	return size, err
}

func (f *injectedFile) Links() (n int, err error) {
	err = f.in.do(Op{Kind: Links, Name: f.name}, action{full: func() (err error) {
		n, err = f.inner.Links()
		return err
	}})
	return n, err
}
