//go:build linux

package disktest

import (
	"context"
	"os"
	"path"
	"sync/atomic"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab/vfs"
)

// node is a file or directory. Methods that it does not override pass through to the real one.
type node struct {
	*fs.LoopbackNode
	disk   *Disk
	shadow atomic.Pointer[shadowFile] // its copy in disk.shadow, once opened
}

type shadowFile struct {
	vfs.File
	name string // the name it was opened with
}

func (d *Disk) wrap(n fs.InodeEmbedder) *node {
	return &node{LoopbackNode: n.(*fs.LoopbackNode), disk: d}
}

// WrapChild implements fs.NodeWrapChilder.
func (n *node) WrapChild(_ context.Context, child fs.InodeEmbedder) fs.InodeEmbedder {
	return n.disk.wrap(child)
}

// name returns the path relative to the mount point, or "." for the root.
func (n *node) name() string { return path.Join(".", n.Path(n.Root())) }

func (n *node) real() string { return path.Join(n.RootData.Path, n.name()) }

func (n *node) child(name string) string { return path.Join(n.name(), name) }

// Lookup implements fs.NodeLookuper.
func (n *node) Lookup(ctx context.Context, name string, out *fuse.EntryOut) (child *fs.Inode, no syscall.Errno) {
	no = n.disk.do(Lookup, n.child(name), func() (no syscall.Errno) {
		child, no = n.LoopbackNode.Lookup(ctx, name, out)
		return no
	})
	return child, no
}

// Statfs implements fs.NodeStatfser.
func (n *node) Statfs(ctx context.Context, out *fuse.StatfsOut) syscall.Errno {
	return n.disk.do(Space, n.name(), func() syscall.Errno { return n.LoopbackNode.Statfs(ctx, out) })
}

// Getattr implements fs.NodeGetattrer.
func (n *node) Getattr(ctx context.Context, f fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	return n.disk.do(Stat, n.nameOf(f), func() syscall.Errno { return n.LoopbackNode.Getattr(ctx, f, out) })
}

// Setattr implements fs.NodeSetattrer.
func (n *node) Setattr(ctx context.Context, f fs.FileHandle, in *fuse.SetAttrIn, out *fuse.AttrOut) syscall.Errno {
	set := func() syscall.Errno { return n.LoopbackNode.Setattr(ctx, f, in, out) }
	size, ok := in.GetSize()
	if !ok {
		return set()
	}
	return n.disk.do(Truncate, n.nameOf(f), func() syscall.Errno {
		if no := set(); no != 0 {
			return no
		}
		return errno(n.record(func(shadow vfs.File) error { return shadow.Truncate(int64(size)) }))
	})
}

// Open implements fs.NodeOpener.
func (n *node) Open(_ context.Context, flags uint32) (h fs.FileHandle, _ uint32, no syscall.Errno) {
	no = n.disk.do(Open, n.name(), func() syscall.Errno {
		f, err := os.OpenFile(n.real(), int(flags)&^(unix.O_APPEND|fuse.FMODE_EXEC)|unix.O_NOFOLLOW, 0)
		if err != nil {
			return errno(err)
		}
		h = n.disk.opened(&file{File: f, node: n, name: n.name()}, func() { f.Close() })
		return n.openShadow(n.name())
	})
	return h, fuse.FOPEN_DIRECT_IO, no
}

// Create implements fs.NodeCreater.
func (n *node) Create(ctx context.Context, name string, flags, mode uint32, out *fuse.EntryOut) (
	child *fs.Inode, h fs.FileHandle, _ uint32, no syscall.Errno,
) {
	no = n.disk.do(Create, n.child(name), func() (no syscall.Errno) {
		how := int(flags)&^unix.O_APPEND | unix.O_CREAT | unix.O_NOFOLLOW
		f, err := os.OpenFile(path.Join(n.real(), name), how, os.FileMode(mode))
		if err != nil {
			return errno(err)
		}
		if child, no = n.LoopbackNode.Lookup(ctx, name, out); no != 0 {
			f.Close() // nothing was written
			return no
		}
		made := child.Operations().(*node)
		h = n.disk.opened(&file{File: f, node: made, name: n.child(name)}, func() { f.Close() })
		return made.openShadow(n.child(name))
	})
	return child, h, fuse.FOPEN_DIRECT_IO, no
}

// Mkdir implements fs.NodeMkdirer.
func (n *node) Mkdir(ctx context.Context, name string, mode uint32, out *fuse.EntryOut) (
	child *fs.Inode, no syscall.Errno,
) {
	no = n.disk.do(Mkdir, n.child(name), func() (no syscall.Errno) {
		if child, no = n.LoopbackNode.Mkdir(ctx, name, mode, out); no == 0 && n.disk.shadow != nil {
			no = errno(n.disk.shadow.Mkdir(n.child(name)))
		}
		return no
	})
	return child, no
}

// Unlink implements fs.NodeUnlinker.
func (n *node) Unlink(ctx context.Context, name string) syscall.Errno {
	return n.remove(name, func() syscall.Errno { return n.LoopbackNode.Unlink(ctx, name) })
}

// Rmdir implements fs.NodeRmdirer.
func (n *node) Rmdir(ctx context.Context, name string) syscall.Errno {
	return n.remove(name, func() syscall.Errno { return n.LoopbackNode.Rmdir(ctx, name) })
}

func (n *node) remove(name string, run func() syscall.Errno) syscall.Errno {
	return n.disk.do(Remove, n.child(name), func() syscall.Errno {
		no := run()
		if no == 0 && n.disk.shadow != nil {
			no = errno(n.disk.shadow.Remove(n.child(name)))
		}
		return no
	})
}

// Rename implements fs.NodeRenamer.
func (n *node) Rename(
	ctx context.Context, name string, to fs.InodeEmbedder, newName string, flags uint32,
) syscall.Errno {
	return n.disk.do(Rename, n.child(name), func() syscall.Errno {
		no := n.LoopbackNode.Rename(ctx, name, to, newName, flags)
		if no == 0 && n.disk.shadow != nil {
			no = errno(n.disk.shadow.Rename(n.child(name), to.(*node).child(newName)))
		}
		return no
	})
}

// Link implements fs.NodeLinker.
func (n *node) Link(ctx context.Context, target fs.InodeEmbedder, name string, out *fuse.EntryOut) (
	child *fs.Inode, no syscall.Errno,
) {
	no = n.disk.do(Link, n.child(name), func() (no syscall.Errno) {
		child, no = n.LoopbackNode.Link(ctx, target, name, out)
		return no
	})
	return child, no
}

// OpendirHandle implements fs.NodeOpendirHandler.
func (n *node) OpendirHandle(context.Context, uint32) (h fs.FileHandle, _ uint32, no syscall.Errno) {
	no = n.disk.do(ReadDir, n.name(), func() syscall.Errno {
		names, no := fs.NewLoopbackDirStream(n.real())
		if no == 0 {
			h = n.disk.opened(&directory{dirStream: names.(dirStream), node: n}, names.Close)
		}
		return no
	})
	return h, 0, no
}

// openShadow opens the file's shadow copy, if Options.Record is set.
func (n *node) openShadow(name string) syscall.Errno {
	if n.disk.shadow == nil || n.shadow.Load() != nil {
		return 0
	}
	shadow, err := n.disk.drops.Open(name)
	if errno(err) == syscall.ENOENT {
		shadow, err = n.disk.drops.Create(name)
	}
	if err == nil {
		n.shadow.Store(&shadowFile{shadow, name})
	}
	return errno(err)
}

// record applies a change to the shadow copy.
func (n *node) record(change func(shadow vfs.File) error) error {
	if shadow := n.shadow.Load(); shadow != nil {
		return change(shadow.File)
	}
	return nil
}

// drop applies a failed sync to the shadow copy. As on a real disk, the dirty bytes stay readable,
// but no later sync makes them durable.
func (n *node) drop() {
	if shadow := n.shadow.Load(); shadow != nil {
		n.disk.drops.Add(vfstest.Fault{Kinds: vfstest.SyncData, Name: shadow.name, Err: syscall.EIO, Drop: true})
		_ = shadow.SyncData() // fails with the injected EIO
	}
}

// nameOf prefers the name that f was opened with, because the file may have been unlinked since.
func (n *node) nameOf(f fs.FileHandle) string {
	if f, ok := f.(*file); ok {
		return f.name
	}
	return n.name()
}
