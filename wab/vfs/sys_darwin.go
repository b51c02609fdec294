package vfs

import "golang.org/x/sys/unix"

// syncData uses F_FULLFSYNC, because fsync on macOS does not flush the drive's cache.
func syncData(fd int) error {
	return retryEINTR(func() error {
		_, err := unix.FcntlInt(uintptr(fd), unix.F_FULLFSYNC, 0)
		return err
	})
}

func links(fd int) (int, error) { return statLinks(fd) }

// preallocate reserves the space past the end of the file, and then extends the file.
func preallocate(fd int, off, n int64) error {
	var st unix.Stat_t
	if err := retryEINTR(func() error { return unix.Fstat(fd, &st) }); err != nil {
		return err
	}
	missing := off + n - st.Size
	if missing <= 0 {
		return nil
	}
	err := retryEINTR(func() error {
		return unix.FcntlFstore(uintptr(fd), unix.F_PREALLOCATE, &unix.Fstore_t{
			Flags: unix.F_ALLOCATEALL, Posmode: unix.F_PEOFPOSMODE, Length: missing,
		})
	})
	if err != nil && err != unix.ENOTSUP && err != unix.EOPNOTSUPP {
		return err
	}
	return extend(fd, off+n)
}

func renameNoReplace(olddir int, oldname string, newdir int, newname string) error {
	err := retryEINTR(func() error {
		return unix.RenameatxNp(olddir, oldname, newdir, newname, unix.RENAME_EXCL)
	})
	if err == unix.EINVAL || err == unix.ENOTSUP || err == unix.EOPNOTSUPP {
		return checkThenRename(olddir, oldname, newdir, newname)
	}
	return err
}

func space(fd int) (free, total int64, err error) {
	var st unix.Statfs_t
	if err := retryEINTR(func() error { return unix.Fstatfs(fd, &st) }); err != nil {
		return 0, 0, err
	}
	return blockBytes(st.Bavail, uint64(st.Bsize)), blockBytes(st.Blocks, uint64(st.Bsize)), nil
}

// largeFile is not needed, because all programs have 64 bits.
const largeFile = 0
