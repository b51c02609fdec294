//go:build unix

package launchtest

import (
	"os"
	"syscall"
)

// lockFile waits for an exclusive lock, which lasts until f is closed.
func lockFile(f *os.File) error {
	for {
		if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX); err != syscall.EINTR {
			return err
		}
	}
}
