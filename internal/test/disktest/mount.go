//go:build linux

package disktest

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/weir-agent/weir/internal/test/vfstest"
)

// MaxTransfer is the maximum size of one Read or Write. The kernel splits larger ones.
const MaxTransfer = 1 << 20

// Options configure a mount. The zero value is usable.
type Options struct {
	// Record keeps a shadow copy of all files in memory, for Image. The directory must start empty,
	// and all changes must go through the mount.
	Record bool
}

// Disk is a mounted directory.
type Disk struct {
	server *fuse.Server
	shadow *vfstest.Disk     // nil without Options.Record
	drops  *vfstest.Injector // wraps shadow, so that failed syncs can drop their bytes

	mu     sync.Mutex
	faults []*Armed                 // existing elements are never modified
	open   map[fs.FileHandle]func() // open handles and their close functions
}

// Mount mirrors the directory real at the existing directory at.
func Mount(real, at string, opts Options) (*Disk, error) {
	root, err := fs.NewLoopbackRoot(real)
	if err != nil {
		return nil, fmt.Errorf("disktest: %w", err)
	}
	d := &Disk{open: map[fs.FileHandle]func(){}}
	if opts.Record {
		d.shadow = vfstest.NewDisk()
		d.drops = vfstest.NewInjector(d.shadow)
	}
	// go-fuse does not set close-on-exec. A child that inherited the FUSE connection would keep the
	// mount alive after this process died, and wait forever for replies.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	d.server, err = fs.Mount(at, d.wrap(root), &fs.Options{MountOptions: fuse.MountOptions{
		FsName: "disktest", Name: "disktest", MaxWrite: MaxTransfer, EnableLocks: true, DirectMountStrict: true,
		DisableXAttrs: true, DisableReadDirPlus: true,
	}})
	if err == nil {
		err = closeOnExec("/dev/fuse")
	}
	if err != nil {
		return nil, fmt.Errorf("disktest: mount at %s: %w", at, err)
	}
	return d, nil
}

// closeOnExec sets close-on-exec on every descriptor that refers to device.
func closeOnExec(device string) error {
	open, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		return err
	}
	for _, e := range open {
		if to, err := os.Readlink("/proc/self/fd/" + e.Name()); err != nil || to != device {
			continue // another file, or already closed, like ReadDir's own descriptor
		}
		fd, err := strconv.Atoi(e.Name())
		if err != nil {
			return err
		}
		syscall.CloseOnExec(fd)
	}
	return nil
}

// Close ends all faults and unmounts. It fails with EBUSY if the mount is in use.
func (d *Disk) Close() error {
	d.mu.Lock()
	for _, a := range d.faults {
		a.End()
	}
	d.mu.Unlock()
	if err := d.server.Unmount(); err != nil {
		return fmt.Errorf("disktest: unmount: %w", err)
	}
	d.server.Wait()
	// The kernel sends no Release for the handles of a killed program.
	for _, end := range d.open {
		end()
	}
	return nil
}

// opened registers a handle, so that Close can close it if the program does not.
func (d *Disk) opened(h fs.FileHandle, end func()) fs.FileHandle {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.open[h] = end
	return h
}

func (d *Disk) closed(h fs.FileHandle) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.open, h)
}

// Image returns a state that a power cut at this moment could leave. The mount is not affected. It
// requires Options.Record.
func (d *Disk) Image(choice vfstest.Choice) *vfstest.Disk { return d.shadow.Image(choice) }

// Available returns an error if this machine does not allow mounting.
func Available() error {
	if os.Geteuid() != 0 {
		return errors.New("disktest: only root can mount")
	}
	f, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0)
	if err != nil {
		return fmt.Errorf("disktest: %w", err)
	}
	return f.Close()
}

// errno returns the Errno in err, or EIO if it has none.
func errno(err error) syscall.Errno {
	if err == nil {
		return 0
	}
	if n, ok := errors.AsType[syscall.Errno](err); ok {
		return n
	}
	return syscall.EIO
}
