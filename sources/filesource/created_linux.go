package filesource

import "golang.org/x/sys/unix"

// created returns when a file was created, or 0 if the file system does not say.
func created(name string) int64 {
	var st unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, name, 0, unix.STATX_BTIME, &st) != nil || st.Mask&unix.STATX_BTIME == 0 {
		return 0
	}
	return st.Btime.Sec*1e9 + int64(st.Btime.Nsec)
}
