package filesource

import "golang.org/x/sys/unix"

// birthOf returns when the file id was created, or 0 if the file system does not say. It returns false if name
// is no longer that file.
func birthOf(name string, id identity) (int64, bool) {
	var st unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, name, 0, unix.STATX_BTIME|unix.STATX_INO, &st)
	if err != nil || st.Mask&unix.STATX_BTIME == 0 {
		return 0, err != unix.ENOENT
	}
	return st.Btime.Sec*1e9 + int64(st.Btime.Nsec), st.Ino == id.Inode
}
