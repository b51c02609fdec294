//go:build linux

package disktest

import (
	"context"
	"errors"
	"os"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/weir-agent/weir/wab/vfs"
)

// file is an open file.
type file struct {
	*os.File
	node *node
	name string // the name it was opened with, relative to the mount point
}

// do runs an operation on the descriptor, applying any fault.
func (f *file) do(op Op, run func(fd int) error) syscall.Errno {
	return f.node.disk.do(op, f.name, func() syscall.Errno { return f.call(run) })
}

func (f *file) call(run func(fd int) error) syscall.Errno {
	conn, err := f.SyscallConn()
	if err != nil {
		return errno(err)
	}
	var failure error
	if err := conn.Control(func(fd uintptr) { failure = run(int(fd)) }); err != nil {
		return syscall.EBADF
	}
	return errno(failure)
}

// transfer runs a Read or Write, applying any fault. Fault.Short halves its length.
func (f *file) transfer(op Op, b []byte, run func(b []byte) (int, error)) (n int, no syscall.Errno) {
	fault := f.node.disk.fault(op, f.name)
	if fault.Short {
		b = b[:(len(b)+1)/2]
	}
	if fault.Err != 0 && !fault.Late {
		return 0, fault.Err
	}
	n, err := run(b)
	if err != nil {
		return n, errno(err)
	}
	return n, fault.Err
}

// Read implements fs.FileReader.
func (f *file) Read(_ context.Context, b []byte, off int64) (fuse.ReadResult, syscall.Errno) {
	n, no := f.transfer(Read, b, func(b []byte) (int, error) { return unix.Pread(int(f.Fd()), b, off) })
	return fuse.ReadResultData(b[:max(n, 0)]), no
}

// Write implements fs.FileWriter.
func (f *file) Write(_ context.Context, b []byte, off int64) (uint32, syscall.Errno) {
	n, no := f.transfer(Write, b, func(b []byte) (int, error) {
		n, err := unix.Pwrite(int(f.Fd()), b, off)
		if n > 0 {
			err = errors.Join(err, f.node.record(func(shadow vfs.File) error {
				_, err := shadow.WriteAt(b[:n], off)
				return err
			}))
		}
		return n, err
	})
	return uint32(max(n, 0)), no
}

// Fsync implements fs.FileFsyncer. The kernel holds the inode lock, so no write runs concurrently.
func (f *file) Fsync(_ context.Context, flags uint32) syscall.Errno {
	no := f.do(Sync, func(fd int) error {
		sync := unix.Fsync
		if flags&1 != 0 {
			sync = unix.Fdatasync
		}
		if err := sync(fd); err != nil {
			return err
		}
		return f.node.record(vfs.File.SyncData)
	})
	if no != 0 {
		f.node.drop()
	}
	return no
}

// Allocate implements fs.FileAllocater.
func (f *file) Allocate(_ context.Context, off, size uint64, mode uint32) syscall.Errno {
	return f.do(Allocate, func(fd int) error {
		if err := unix.Fallocate(fd, mode, int64(off), int64(size)); err != nil {
			return err
		}
		return f.node.record(func(shadow vfs.File) error { return shadow.Preallocate(int64(off), int64(size)) })
	})
}

// Setlk implements fs.FileSetlker for flock.
func (f *file) Setlk(_ context.Context, _ uint64, lk *fuse.FileLock, flags uint32) syscall.Errno {
	how := map[uint32]int{unix.F_RDLCK: unix.LOCK_SH, unix.F_WRLCK: unix.LOCK_EX, unix.F_UNLCK: unix.LOCK_UN}
	if flags&fuse.FUSE_LK_FLOCK == 0 {
		return syscall.ENOTSUP
	}
	return f.do(Lock, func(fd int) error { return unix.Flock(fd, how[lk.Typ]|unix.LOCK_NB) })
}

// Flush implements fs.FileFlusher, and is called on close. It releases the flock, because the
// kernel does not wait for Release.
func (f *file) Flush(context.Context) syscall.Errno {
	return f.call(func(fd int) error { return unix.Flock(fd, unix.LOCK_UN) })
}

// Release implements fs.FileReleaser.
func (f *file) Release(context.Context) syscall.Errno {
	f.node.disk.closed(f)
	return errno(f.Close())
}

// Getattr implements fs.FileGetattrer.
func (f *file) Getattr(_ context.Context, out *fuse.AttrOut) syscall.Errno {
	return f.call(func(fd int) error {
		var st syscall.Stat_t
		if err := syscall.Fstat(fd, &st); err != nil {
			return err
		}
		out.FromStat(&st)
		return nil
	})
}

// dirStream is what fs.NewLoopbackDirStream returns.
type dirStream interface {
	fs.FileReaddirenter
	fs.FileSeekdirer
	fs.FileReleasedirer
	fs.FileFsyncdirer
}

// directory is an open directory.
type directory struct {
	dirStream
	node *node
}

// Releasedir implements fs.FileReleasedirer.
func (f *directory) Releasedir(ctx context.Context, flags uint32) {
	f.node.disk.closed(f)
	f.dirStream.Releasedir(ctx, flags)
}

// Fsyncdir implements fs.FileFsyncdirer.
func (f *directory) Fsyncdir(ctx context.Context, flags uint32) syscall.Errno {
	name := f.node.name()
	return f.node.disk.do(SyncDir, name, func() syscall.Errno {
		no := f.dirStream.Fsyncdir(ctx, flags)
		if no == 0 && f.node.disk.shadow != nil {
			no = errno(f.node.disk.shadow.SyncDir(name))
		}
		return no
	})
}
