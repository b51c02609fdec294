//go:build linux || darwin || freebsd

package unixsocket

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/weir-agent/weir/internal/system/filesystem"
)

// ErrMount means that the file system of a path cannot hold a socket with the mode that it needs.
var ErrMount = errors.New("choose a path on a local file system, such as one in /run")

// mountError says that cause is the fault of the file system at path.
func mountError(cause error, path string) error {
	dir := filepath.Dir(path)
	return fmt.Errorf("%w: %s is on %v, where a socket or its mode cannot be set up: %w", cause, dir, filesystem.Of(dir),
		ErrMount)
}

// isEmulated reports whether path is on a file system that may lack sockets or modes.
func isEmulated(path string) bool { return filesystem.Of(filepath.Dir(path)).Emulated() }

// bindFailed explains an error from binding path, which did not exist before. The lock file shows that its directory
// is writable.
func bindFailed(err error, path string) error {
	lacksSockets := errors.Is(err, unix.EPERM) || errors.Is(err, unix.EIO) || errors.Is(err, errors.ErrUnsupported)
	if !lacksSockets || !isEmulated(path) {
		return err
	}
	// exFAT creates a regular file before it fails, which would stop the next start with another error.
	if left, statErr := os.Lstat(path); statErr == nil && left.Mode().IsRegular() && left.Size() == 0 {
		_ = os.Remove(path) // if it stays, that start names it
	}
	return mountError(err, path)
}

// wrongMode explains why a new socket has that mode.
func wrongMode(path string, mode uint32) error {
	err := fmt.Errorf("unix socket: %s was created with mode %#o instead of %#o", path, mode, socketMode)
	if isEmulated(path) {
		return mountError(err, path)
	}
	return fmt.Errorf("%w (check the umask)", err)
}

// IgnoredMode returns an error if the mount of a socket has ignored the mode that Share gave it. The socket then still
// serves its owner.
func IgnoredMode(path, mode string) error {
	var st unix.Stat_t
	if !isEmulated(path) || unix.Lstat(path, &st) != nil {
		return nil
	}
	if got := uint32(st.Mode) & 0o777; got != bitsOf(mode) {
		return mountError(fmt.Errorf("unix socket: %s has mode %#o after a change to %s", path, got, mode), path)
	}
	return nil
}
