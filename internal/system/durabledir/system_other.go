//go:build !windows

package durabledir

import (
	"errors"
	"os"
	"syscall"
)

// MkdirPrivate is like MkdirAll, but a new dir is private on Windows too.
func MkdirPrivate(dir string) error { return MkdirAll(dir) }

// OpenForSync opens a directory so that its Sync method works.
func OpenForSync(dir string) (*os.File, error) { return os.Open(dir) }

func cannotSync(err error) bool {
	return errors.Is(err, syscall.EINVAL) || errors.Is(err, syscall.EROFS)
}
