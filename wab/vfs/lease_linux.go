package vfs

import (
	"os"

	"golang.org/x/sys/unix"
)

// watchLease reports whether the lock on f lasts only as long as a lease, as on NFS. It then makes reads of f bypass
// the cache, because only I/O that is meant for the server shows a lost lock: see "Lost locks" in fcntl(2).
func watchLease(f *os.File) (isLeased bool) {
	err := onFD(f, func(fd int) error {
		var system unix.Statfs_t
		if err := unix.Fstatfs(fd, &system); err != nil || system.Type != unix.NFS_SUPER_MAGIC {
			return err
		}
		isLeased = true
		_, err := unix.FcntlInt(uintptr(fd), unix.F_SETFL, unix.O_DIRECT)
		return err
	})
	return isLeased && err == nil
}
