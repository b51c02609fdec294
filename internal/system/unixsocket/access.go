//go:build linux || darwin || freebsd

package unixsocket

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/weir-agent/weir/internal/system/ownership"
)

// dirMode lets every user reach a socket. Its own mode says who may connect.
const dirMode = 0o755

// Serve is Listen for a daemon, whose operator has chosen the path. It creates missing directories, and its errors
// say what to change.
func Serve(path string) (*Socket, error) {
	if err := CheckPath(path); err != nil {
		return nil, err
	}
	dir := filepath.Dir(path)
	if err := MakeDir(dir); err != nil {
		return nil, err
	}
	s, err := Listen(path)
	if errors.Is(err, ErrMount) {
		return nil, err
	}
	if errors.Is(err, ownership.ErrForeign) && isEmulated(path) {
		return nil, err // a subdirectory may get the same mode
	}
	if errors.Is(err, ownership.ErrForeign) {
		example := filepath.Join(dir, "weir", filepath.Base(path))
		return nil, fmt.Errorf("%w (a path like %s works, and its directory is created)", err, example)
	}
	return s, withWriteAdvice(err, dir)
}

// MakeDir creates the directory for a socket and its parents, unless they exist.
func MakeDir(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return nil // Listen reports any other error
	}
	parent := filepath.Dir(dir)
	if parent != dir {
		if err := MakeDir(parent); err != nil {
			return err
		}
	}
	err := os.Mkdir(dir, dirMode)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err == nil {
		err = undoUmask(dir)
	}
	if err != nil {
		return withWriteAdvice(fmt.Errorf("unix socket: create its directory: %w", err), parent)
	}
	return nil
}

// undoUmask gives a new directory dirMode. It follows no link, because other users may be able to write to the parent.
func undoUmask(dir string) error {
	f, err := os.OpenFile(dir, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer f.Close() // read-only
	info, err := f.Stat()
	if err != nil || info.Mode().Perm() == dirMode {
		return err
	}
	return f.Chmod(info.Mode()&fs.ModeSetgid | dirMode)
}

// withWriteAdvice adds the remedy to err, if it means that nothing can be created in dir.
func withWriteAdvice(err error, dir string) error {
	switch {
	case errors.Is(err, unix.EROFS):
		return fmt.Errorf("%w: mount a writable volume at %s, or choose a path in one", err, dir)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w: user id %d must be able to write to %s: choose a path in a directory or volume "+
			"where it can, or create the socket's directory with that owner", err, os.Geteuid(), dir)
	}
	return err
}

// ExplainDenial adds the remedy to an error from connecting to the push socket at path, if permission was denied.
func ExplainDenial(err error, path string) error {
	if !errors.Is(err, fs.ErrPermission) {
		return err
	}
	return fmt.Errorf("%w: %s", err, remedy(Dialable(path), os.Geteuid()))
}

// remedy says what lets the user uid, who is refused, connect to the socket at path.
func remedy(path string, uid int) string {
	// The deepest path that can be examined is the one that refuses.
	var st unix.Stat_t
	refuses := path
	for unix.Stat(refuses, &st) != nil && refuses != filepath.Dir(refuses) {
		refuses = filepath.Dir(refuses)
	}
	mode := st.Mode & 0o777
	switch {
	case refuses != path:
		return fmt.Sprintf("user id %d may not enter %s, which has mode %#o: set weir's socket.path to a path "+
			"outside it, and socket.mode to %s or %s", uid, refuses, mode, ModeGroup, ModeEverybody)
	case mode&0o002 != 0:
		return "the socket's mode allows every user, so look for a security policy such as SELinux or AppArmor"
	case mode&0o020 != 0:
		return fmt.Sprintf("only the group %d may connect: add user id %d to it (in a pod, with supplementalGroups), "+
			"or change weir's socket.group or socket.mode", st.Gid, uid)
	}
	return fmt.Sprintf("only user id %d may connect: set weir's socket.mode to %s, or to %s with a socket.group "+
		"that user id %d is in", st.Uid, ModeEverybody, ModeGroup, uid)
}

// ClosedDir returns a directory on the way to the socket at path that only its owner can enter, or "".
func ClosedDir(path string) string {
	for dir := filepath.Dir(Dialable(path)); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if info, err := os.Stat(dir); err == nil && info.Mode().Perm()&0o011 == 0 {
			return dir
		}
	}
	return ""
}
