//go:build linux || darwin || freebsd || windows

package filesystem

import (
	"errors"
	"fmt"
	"syscall"
)

// isUnsupported reports whether err is how some file system says that it lacks an operation.
func isUnsupported(err error) bool {
	return errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.EINVAL)
}

// ExplainLock adds the file system and a remedy to an error from flock on path, if locks do not work there.
func ExplainLock(err error, path string) error {
	// NFS answers EBADF unless the file is open for writing, and ENOLCK without its lock manager.
	if !isUnsupported(err) && !errors.Is(err, syscall.ENOLCK) && !errors.Is(err, syscall.EBADF) {
		return err
	}
	return fmt.Errorf("%w: %s is on %v, which does not provide the lock that keeps a second process out; %s", err, path,
		Of(path), Elsewhere)
}

// ExplainDirSync adds the file system and a remedy to an error from syncing dir, if directories cannot be synced there.
func ExplainDirSync(err error, dir string) error {
	if !isUnsupported(err) {
		return err
	}
	return fmt.Errorf("%w: %s is on %v, which cannot sync a directory, so new files might not survive a power "+
		"failure; %s", err, dir, Of(dir), Elsewhere)
}
