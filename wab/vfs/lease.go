//go:build linux || darwin

package vfs

import (
	"errors"
	"io"
	"syscall"
)

// lostLockError is an ErrMoved, because the consequence is the same: what is written now may never be delivered.
type lostLockError struct{ cause error }

func (e lostLockError) Error() string {
	return "the lock is lost (" + e.cause.Error() + "), so another machine may be using the directory; " +
		"make sure that none does, and restart"
}

func (e lostLockError) Unwrap() []error { return []error{ErrMoved, e.cause} }

// checkLease reads through the descriptor that has the lock, which costs one round trip and no write.
func checkLease(locked io.ReaderAt) error {
	_, err := locked.ReadAt(make([]byte, 1), 0)
	switch {
	case errors.Is(err, io.EOF):
		return nil
	case errors.Is(err, syscall.EIO):
		return lostLockError{syscall.EIO}
	}
	return err
}
