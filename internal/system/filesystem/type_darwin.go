package filesystem

import "golang.org/x/sys/unix"

func typeOf(path string) (Type, error) {
	var system unix.Statfs_t
	if err := unix.Statfs(path, &system); err != nil {
		return "", err
	}
	return Type(unix.ByteSliceToString(system.Fstypename[:])), nil
}

// mountCaveat returns "", because macOS has no overlays.
func mountCaveat(string) string { return "" }
