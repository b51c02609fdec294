package engine

import (
	"errors"

	"github.com/weir-agent/weir/internal/base/stages"
	"github.com/weir-agent/weir/wab/vfs"
)

// diskCalls counts the calls to a file system. Each kind is a stage of its own, because a frozen file system still
// answers reads, and a detached volume still takes writes into the page cache.
type diskCalls struct {
	syncs, writes, changes, lookups, lockChecks, reads stages.Counter
}

// watchDisk returns data with every call counted, and adds the counts to watch.
func watchDisk(data vfs.FS, watch *stages.Watch) watchedFS {
	calls := new(diskCalls)
	watch.Add(stages.ID{Kind: stages.Disk, Name: "sync"}, calls.syncs.Work)
	watch.Add(stages.ID{Kind: stages.Disk, Name: "write"}, calls.writes.Work)
	watch.Add(stages.ID{Kind: stages.Disk, Name: "directory change"}, calls.changes.Work)
	watch.Add(stages.ID{Kind: stages.Disk, Name: "lookup"}, calls.lookups.Work)
	watch.Add(stages.ID{Kind: stages.Disk, Name: "lock check"}, calls.lockChecks.Work)
	watch.Add(stages.ID{Kind: stages.DiskRead, Name: "read"}, calls.reads.Work)
	return watchedFS{data, calls}
}

func begin(c *stages.Counter) *stages.Counter {
	c.Begin()
	return c
}

type watchedFS struct {
	data  vfs.FS
	calls *diskCalls
}

func (w watchedFS) watched(file vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &watchedFile{file, w.calls}, nil
}

func (w watchedFS) Create(name string) (vfs.File, error) {
	defer begin(&w.calls.changes).End()
	return w.watched(w.data.Create(name))
}

func (w watchedFS) Open(name string) (vfs.File, error) {
	defer begin(&w.calls.lookups).End()
	return w.watched(w.data.Open(name))
}

func (w watchedFS) OpenRead(name string) (vfs.File, error) {
	defer begin(&w.calls.lookups).End()
	return w.watched(w.data.OpenRead(name))
}

func (w watchedFS) Mkdir(name string) error {
	defer begin(&w.calls.changes).End()
	return w.data.Mkdir(name)
}

func (w watchedFS) Remove(name string) error {
	defer begin(&w.calls.changes).End()
	return w.data.Remove(name)
}

func (w watchedFS) SyncDir(name string) error {
	defer begin(&w.calls.syncs).End()
	return w.data.SyncDir(name)
}

func (w watchedFS) Rename(from, to string) error {
	defer begin(&w.calls.changes).End()
	return w.data.Rename(from, to)
}

// renameDir needs a method that vfs.FS lacks. A spool, which also runs on Windows, never renames a sink.
func (w watchedFS) renameDir(from, to string) error {
	data, ok := w.data.(interface{ RenameDir(from, to string) error })
	if !ok {
		return errors.ErrUnsupported
	}
	defer begin(&w.calls.changes).End()
	return data.RenameDir(from, to)
}

func (w watchedFS) ReadDir(name string) ([]vfs.Entry, error) {
	defer begin(&w.calls.lookups).End()
	return w.data.ReadDir(name)
}

func (w watchedFS) Space() (free, total int64, err error) {
	defer begin(&w.calls.lookups).End()
	return w.data.Space()
}

// Lock is not counted, because it is called before the watch runs.
func (w watchedFS) Lock(name string) (vfs.Lock, error) {
	lock, err := w.data.Lock(name)
	if err != nil {
		return nil, err
	}
	return watchedLock{lock, w.calls}, nil
}

type watchedLock struct {
	vfs.Lock
	calls *diskCalls
}

func (w watchedLock) Check() error {
	defer begin(&w.calls.lockChecks).End()
	return w.Lock.Check()
}

type watchedFile struct {
	file  vfs.File
	calls *diskCalls
}

func (w *watchedFile) ReadAt(b []byte, off int64) (int, error) {
	defer begin(&w.calls.reads).End()
	return w.file.ReadAt(b, off)
}

func (w *watchedFile) WriteAt(b []byte, off int64) (int, error) {
	defer begin(&w.calls.writes).End()
	return w.file.WriteAt(b, off)
}

func (w *watchedFile) Preallocate(off, n int64) error {
	defer begin(&w.calls.writes).End()
	return w.file.Preallocate(off, n)
}

func (w *watchedFile) Truncate(size int64) error {
	defer begin(&w.calls.writes).End()
	return w.file.Truncate(size)
}

func (w *watchedFile) SyncData() error {
	defer begin(&w.calls.syncs).End()
	return w.file.SyncData()
}

func (w *watchedFile) Size() (int64, error) {
	defer begin(&w.calls.lookups).End()
	return w.file.Size()
}

func (w *watchedFile) Links() (int, error) {
	defer begin(&w.calls.lookups).End()
	return w.file.Links()
}

func (w *watchedFile) Close() error {
	defer begin(&w.calls.lookups).End()
	return w.file.Close()
}
