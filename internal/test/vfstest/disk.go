package vfstest

import (
	"errors"
	"io/fs"
	"maps"
	"math"
	"path"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/weir-agent/weir/wab/vfs"
)

// ErrCrashed is returned by every operation on a crashed disk.
var ErrCrashed = errors.New("vfstest: the disk has crashed")

const (
	// DiskBytes is the capacity of a new disk. Preallocated space uses no memory.
	DiskBytes int64 = 1 << 40
	// MaxFileBytes limits the size of a file, and so the memory that one write can allocate.
	MaxFileBytes int64 = 1 << 30
)

// Disk is an in-memory file system that distinguishes written data from durable data. SyncData
// makes a file's contents and size durable, and SyncDir a directory's entries. Image, Crash and
// Kill return the states that a failure could leave behind.
//
// Data is copied once when it is written and again when it is synced. Disks from Clone, Kill or
// Image share each file's contents, copy-on-write. Disk is safe for concurrent use. Operations
// block only on a briefly held mutex, so it works in a synctest bubble.
type Disk struct {
	mu       sync.Mutex
	root     *node
	nodes    uint64 // the last node id assigned
	capacity int64  // bytes
	used     int64  // bytes allocated to linked files
	locked   map[*node]bool
	crashed  bool
}

var _ vfs.FS = (*Disk)(nil)

// NewDisk returns an empty disk of DiskBytes.
func NewDisk() *Disk {
	d := &Disk{capacity: DiskBytes, locked: map[*node]bool{}}
	d.root = d.newNode(true)
	return d
}

func (d *Disk) newNode(isDir bool) *node {
	d.nodes++
	n := &node{id: d.nodes, isDir: isDir, named: true}
	if isDir {
		n.names, n.durableNames = map[string]*node{}, map[string]*node{}
	}
	return n
}

// SetFree makes the disk fail with ENOSPC after n more bytes. A write that partly fits is short.
// Overwrites and writes to preallocated ranges need no space, and removing or truncating a file
// frees space. Files are not sparse. SetFree(DiskBytes) lifts the limit.
func (d *Disk) SetFree(n int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.capacity = d.used + n
}

// Create implements vfs.FS.
func (d *Disk) Create(name string) (vfs.File, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	n, err := d.createLocked(name)
	if err != nil {
		return nil, pathError("create", name, err)
	}
	return &diskFile{disk: d, node: n, name: name, writable: true}, nil
}

func (d *Disk) createLocked(name string) (*node, error) {
	dir, base, err := d.parentOfNewLocked(name)
	if err != nil {
		return nil, err
	}
	n := d.newNode(false)
	dir.move(move{name: base, node: n})
	return n, nil
}

// Open implements vfs.FS.
func (d *Disk) Open(name string) (vfs.File, error) { return d.open(name, true) }

// OpenRead implements vfs.FS.
func (d *Disk) OpenRead(name string) (vfs.File, error) { return d.open(name, false) }

func (d *Disk) open(name string, writable bool) (vfs.File, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	n, err := d.fileLocked(name)
	if err != nil {
		return nil, pathError("open", name, err)
	}
	return &diskFile{disk: d, node: n, name: name, writable: writable}, nil
}

// Mkdir implements vfs.FS.
func (d *Disk) Mkdir(name string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	dir, base, err := d.parentOfNewLocked(name)
	if err != nil {
		return pathError("mkdir", name, err)
	}
	dir.move(move{name: base, node: d.newNode(true)})
	return nil
}

// Rename implements vfs.FS. Within a directory it is atomic, but a crash may undo it. Across
// directories the new name is immediately durable, and a crash may restore the old name as well.
func (d *Disk) Rename(oldname, newname string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.renameLocked(oldname, newname); err != nil {
		return pathError("rename", oldname+" "+newname, err)
	}
	return nil
}

// RenameDir is like vfs.Dir.RenameDir.
func (d *Disk) RenameDir(oldname, newname string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	root, base, err := d.parentOfNewLocked(newname)
	var dir *node
	if err == nil {
		dir, err = find(root, oldname)
	}
	if err != nil {
		return pathError("rename", oldname+" "+newname, err)
	}
	root.move(move{name: base, from: oldname, node: dir})
	return nil
}

func (d *Disk) renameLocked(oldname, newname string) error {
	n, err := d.fileLocked(oldname)
	if err != nil {
		return err
	}
	to, base, err := d.parentOfNewLocked(newname)
	if err != nil {
		return err
	}
	from, oldbase, err := d.parentLocked(oldname)
	if err != nil {
		return err
	}
	if from == to {
		to.move(move{name: base, from: oldbase, node: n})
		return nil
	}
	to.move(move{name: base, node: n})
	to.settleMoves(to.markMoves())
	from.move(move{name: oldbase, node: n, gone: true})
	return nil
}

// Remove implements vfs.FS.
func (d *Disk) Remove(name string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	dir, base, err := d.parentLocked(name)
	if err != nil {
		return pathError("remove", name, err)
	}
	n := dir.names[base]
	switch {
	case n == nil:
		return pathError("remove", name, syscall.ENOENT)
	case len(n.names) > 0:
		return pathError("remove", name, syscall.ENOTEMPTY)
	}
	dir.move(move{name: base, node: n, gone: true})
	n.named = false
	d.used -= n.alloc
	return nil
}

// ReadDir implements vfs.FS.
func (d *Disk) ReadDir(name string) ([]vfs.Entry, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	dir, err := d.dirLocked(name)
	if err != nil {
		return nil, pathError("readdir", name, err)
	}
	entries := make([]vfs.Entry, 0, len(dir.names))
	for _, base := range slices.Sorted(maps.Keys(dir.names)) {
		n := dir.names[base]
		e := vfs.Entry{Name: base, Size: n.now.size, Mode: 0o600}
		if n.isDir {
			e.Mode = fs.ModeDir | 0o700
		}
		entries = append(entries, e)
	}
	return entries, nil
}

// SyncDir implements vfs.FS.
func (d *Disk) SyncDir(name string) error {
	return d.syncDirTo(name, d.markDir(name))
}

// markDir returns a mark that covers the directory's changes so far, for syncDirTo.
func (d *Disk) markDir(name string) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	if dir, err := d.dirLocked(name); err == nil {
		return dir.markMoves()
	}
	return 0
}

func (d *Disk) syncDirTo(name string, mark int) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	dir, err := d.dirLocked(name)
	if err != nil {
		return pathError("syncdir", name, err)
	}
	dir.settleMoves(mark)
	return nil
}

// Lock implements vfs.FS. The lock excludes every other Lock on this Disk.
func (d *Disk) Lock(name string) (vfs.Lock, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	n, err := d.lockTargetLocked(name)
	if err == nil && d.locked[n] {
		err = vfs.ErrLocked
	}
	if err != nil {
		return nil, pathError("lock", name, err)
	}
	d.locked[n] = true
	return &diskLock{disk: d, node: n, name: name}, nil
}

// lockTargetLocked returns the node that Lock(name) applies to, and creates it if necessary.
func (d *Disk) lockTargetLocked(name string) (*node, error) {
	if name == "." {
		return d.dirLocked(name)
	}
	n, err := d.fileLocked(name)
	if errors.Is(err, fs.ErrNotExist) {
		n, err = d.createLocked(name)
	}
	return n, err
}

// Space implements vfs.FS.
func (d *Disk) Space() (free, total int64, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.crashed {
		return 0, 0, pathError("space", ".", ErrCrashed)
	}
	return max(d.capacity-d.used, 0), d.capacity, nil
}

// allocateLocked allocates space for n up to end, or until the disk is full. It returns the offset
// up to which n can be written.
func (d *Disk) allocateLocked(n *node, end int64) int64 {
	if end <= n.alloc || !n.named {
		return end
	}
	more := max(min(end-n.alloc, d.capacity-d.used), 0)
	n.alloc += more
	d.used += more
	return n.alloc
}

// releaseLocked frees n's space beyond size.
func (d *Disk) releaseLocked(n *node, size int64) {
	if size >= n.alloc {
		return
	}
	if n.named {
		d.used -= n.alloc - size
	}
	n.alloc = size
}

// dirLocked looks up a directory.
func (d *Disk) dirLocked(name string) (*node, error) {
	if d.crashed {
		return nil, ErrCrashed
	}
	if !fs.ValidPath(name) {
		return nil, fs.ErrInvalid
	}
	return find(d.root, name)
}

func find(at *node, name string) (*node, error) {
	if name == "." {
		return at, nil
	}
	for base := range strings.SplitSeq(name, "/") {
		at = at.names[base]
		if at == nil {
			return nil, syscall.ENOENT
		}
		if !at.isDir {
			return nil, syscall.ENOTDIR
		}
	}
	return at, nil
}

// parentLocked looks up the directory that contains name.
func (d *Disk) parentLocked(name string) (dir *node, base string, err error) {
	if name == "." {
		return nil, "", fs.ErrInvalid
	}
	if !fs.ValidPath(name) {
		return nil, "", fs.ErrInvalid
	}
	dir, err = d.dirLocked(path.Dir(name))
	return dir, path.Base(name), err
}

// parentOfNewLocked is like parentLocked, but fails if name exists.
func (d *Disk) parentOfNewLocked(name string) (dir *node, base string, err error) {
	dir, base, err = d.parentLocked(name)
	if err == nil && dir.names[base] != nil {
		err = syscall.EEXIST
	}
	return dir, base, err
}

// fileLocked looks up a regular file.
func (d *Disk) fileLocked(name string) (*node, error) {
	dir, base, err := d.parentLocked(name)
	if err != nil {
		return nil, err
	}
	n := dir.names[base]
	switch {
	case n == nil:
		return nil, syscall.ENOENT
	case n.isDir:
		return nil, vfs.ErrNotRegular
	}
	return n, nil
}

func pathError(op, name string, err error) error {
	return &fs.PathError{Op: op, Path: name, Err: err}
}

type diskLock struct {
	disk   *Disk
	node   *node
	name   string
	closed bool // guarded by disk.mu
}

func (l *diskLock) Close() error {
	l.disk.mu.Lock()
	defer l.disk.mu.Unlock()
	if l.closed {
		return pathError("close", l.name, fs.ErrClosed)
	}
	l.closed = true
	delete(l.disk.locked, l.node)
	return nil
}

// Check implements vfs.Lock.
func (l *diskLock) Check() error {
	l.disk.mu.Lock()
	defer l.disk.mu.Unlock()
	n, err := l.disk.lockTargetLocked(l.name)
	if err != nil || n == l.node {
		return err
	}
	if l.disk.locked[n] {
		return pathError("lock", l.name, vfs.ErrLocked)
	}
	delete(l.disk.locked, l.node)
	l.disk.locked[n], l.node = true, n
	return nil
}

// diskFile is an open file of a Disk.
type diskFile struct {
	disk     *Disk
	node     *node
	name     string // the name it was opened with
	writable bool
	closed   bool // guarded by disk.mu
}

var _ vfs.File = (*diskFile)(nil)

// checkLocked returns an error if the file cannot be used. The caller holds disk.mu.
func (f *diskFile) checkLocked(writes bool) error {
	switch {
	case f.closed:
		return fs.ErrClosed
	case f.disk.crashed:
		return ErrCrashed
	case writes && !f.writable:
		return syscall.EBADF
	}
	return nil
}

// ReadAt implements vfs.File.
func (f *diskFile) ReadAt(p []byte, off int64) (int, error) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	err := f.checkLocked(false)
	if err == nil && off < 0 {
		err = syscall.EINVAL
	}
	if err != nil {
		return 0, pathError("read", f.name, err)
	}
	if len(p) == 0 {
		return 0, nil
	}
	return f.node.now.readAt(p, off)
}

// WriteAt implements vfs.File. If space runs out, it writes the part that fits.
func (f *diskFile) WriteAt(p []byte, off int64) (int, error) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	err := f.checkLocked(true)
	switch {
	case err != nil:
	case off < 0:
		err = syscall.EINVAL
	case off > MaxFileBytes-int64(len(p)):
		err = syscall.EFBIG
	}
	if err != nil {
		return 0, pathError("write", f.name, err)
	}
	if len(p) == 0 {
		return 0, nil
	}
	fits := min(f.disk.allocateLocked(f.node, off+int64(len(p)))-off, int64(len(p)))
	if fits > 0 {
		f.node.change(change{off: off, data: slices.Clone(p[:fits])})
	}
	if fits = max(fits, 0); fits < int64(len(p)) {
		return int(fits), pathError("write", f.name, syscall.ENOSPC)
	}
	return len(p), nil
}

// Close implements vfs.File.
func (f *diskFile) Close() error {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	if f.closed {
		return pathError("close", f.name, fs.ErrClosed)
	}
	f.closed = true
	return nil
}

// SyncData implements vfs.File.
func (f *diskFile) SyncData() error { return f.settle(f.mark(), false) }

// mark returns a mark that covers the file's changes so far, for settle.
func (f *diskFile) mark() int {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	return f.node.mark()
}

// settle makes the changes before mark durable, or drops them as a failed sync does.
func (f *diskFile) settle(mark int, drop bool) error {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	if err := f.checkLocked(false); err != nil {
		return pathError("syncdata", f.name, err)
	}
	f.node.settle(mark, drop)
	return nil
}

// Preallocate implements vfs.File.
func (f *diskFile) Preallocate(off, n int64) error {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	err := f.checkLocked(true)
	switch {
	case err != nil:
	case off < 0 || n <= 0 || off > math.MaxInt64-n:
		err = syscall.EINVAL
	case off+n-f.node.alloc > f.disk.capacity-f.disk.used && off+n > f.node.alloc:
		err = syscall.ENOSPC
	}
	if err != nil {
		return pathError("preallocate", f.name, err)
	}
	f.disk.allocateLocked(f.node, off+n)
	f.node.change(change{size: off + n})
	return nil
}

// Truncate implements vfs.File.
func (f *diskFile) Truncate(size int64) error {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	err := f.checkLocked(true)
	if err == nil && size < 0 {
		err = syscall.EINVAL
	}
	if err != nil {
		return pathError("truncate", f.name, err)
	}
	f.disk.releaseLocked(f.node, size)
	f.node.change(change{size: size, cut: true})
	return nil
}

// Size implements vfs.File.
func (f *diskFile) Size() (int64, error) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	if err := f.checkLocked(false); err != nil {
		return 0, pathError("size", f.name, err)
	}
	return f.node.now.size, nil
}

// Links implements vfs.File.
func (f *diskFile) Links() (int, error) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	if err := f.checkLocked(false); err != nil {
		return 0, pathError("links", f.name, err)
	}
	if f.node.named {
		return 1, nil
	}
	return 0, nil
}
