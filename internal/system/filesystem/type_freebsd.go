package filesystem

import "golang.org/x/sys/unix"

func typeOf(path string) (Type, error) {
	var system unix.Statfs_t
	if err := unix.Statfs(path, &system); err != nil {
		return "", err
	}
	return Type(unix.ByteSliceToString(system.Fstypename[:])), nil
}

// mountCaveat returns "", because only the overlays of Linux are examined.
func mountCaveat(string) string { return "" }

// readLayers returns nil, because FreeBSD has no mount namespaces.
func readLayers() []layer { return nil }
