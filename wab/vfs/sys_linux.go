package vfs

import "golang.org/x/sys/unix"

func syncData(fd int) error {
	return retryEINTR(func() error { return unix.Fdatasync(fd) })
}

// links requests only the link count. Since Linux 6.13, reading the mtime forces the next write to
// update the inode, which makes each sync a third slower.
func links(fd int) (int, error) {
	var st unix.Statx_t
	err := retryEINTR(func() error { return unix.Statx(fd, "", unix.AT_EMPTY_PATH, unix.STATX_NLINK, &st) })
	// The kernel or a container's seccomp filter may not support statx.
	if err == unix.ENOSYS || err == unix.EPERM || err == nil && st.Mask&unix.STATX_NLINK == 0 {
		return statLinks(fd)
	}
	return int(st.Nlink), err
}

// preallocate reserves blocks. If the file system cannot, it only extends the file.
func preallocate(fd int, off, n int64) error {
	err := retryEINTR(func() error { return unix.Fallocate(fd, 0, off, n) })
	if err == unix.EOPNOTSUPP || err == unix.ENOSYS {
		return extend(fd, off+n)
	}
	return err
}

func renameNoReplace(olddir int, oldname string, newdir int, newname string) error {
	err := retryEINTR(func() error {
		return unix.Renameat2(olddir, oldname, newdir, newname, unix.RENAME_NOREPLACE)
	})
	// EINVAL means that the file system lacks the flag, ENOSYS that the kernel lacks the call.
	if err == unix.EINVAL || err == unix.ENOSYS || err == unix.EOPNOTSUPP {
		return checkThenRename(olddir, oldname, newdir, newname)
	}
	return err
}

func space(fd int) (free, total int64, err error) {
	var st unix.Statfs_t
	if err := retryEINTR(func() error { return unix.Fstatfs(fd, &st) }); err != nil {
		return 0, 0, err
	}
	block := uint64(st.Frsize)
	if block == 0 {
		block = uint64(st.Bsize)
	}
	return blockBytes(st.Bavail, block), blockBytes(st.Blocks, block), nil
}

// largeFile lets a 32-bit program use files beyond 2 GiB. os.OpenFile sets it, but os.Root does not.
const largeFile = unix.O_LARGEFILE
