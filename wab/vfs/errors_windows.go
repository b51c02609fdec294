package vfs

import (
	"errors"
	"syscall"
	"time"

	"golang.org/x/sys/windows"
)

// A call waits for a busy file with pauses that double between these bounds, for about two seconds in all.
const shortestBusyPause, longestBusyPause = time.Millisecond, 1024 * time.Millisecond

// whileBusy repeats a call while another program, such as a virus scanner or a backup, has the file open.
func whileBusy(call func() error) error {
	for pause := shortestBusyPause; ; pause *= 2 {
		err := call()
		if !isBusy(err) || pause > longestBusyPause {
			return err
		}
		time.Sleep(pause)
	}
}

// isBusy includes a denial, which is also the error for a file that is about to be deleted.
func isBusy(err error) bool {
	return errors.Is(err, windows.ERROR_SHARING_VIOLATION) || errors.Is(err, windows.ERROR_ACCESS_DENIED)
}

// portableError has the text of a Windows error, and also matches the error that FS promises in its place.
type portableError struct {
	error
	promised error
}

func (e portableError) Unwrap() []error { return []error{e.error, e.promised} }

func portable(err error) error {
	code, _ := errors.AsType[windows.Errno](err)
	switch code {
	case windows.ERROR_DISK_FULL, windows.ERROR_HANDLE_DISK_FULL:
		return portableError{err, syscall.ENOSPC}
	case windows.ERROR_DISK_QUOTA_EXCEEDED:
		return portableError{err, syscall.EDQUOT}
	case windows.ERROR_USER_MAPPED_FILE:
		return portableError{err, syscall.EBUSY}
	case windows.ERROR_DIR_NOT_EMPTY:
		return portableError{err, syscall.ENOTEMPTY}
	case windows.ERROR_INVALID_FUNCTION, windows.ERROR_INVALID_PARAMETER, windows.ERROR_NEGATIVE_SEEK:
		return portableError{err, syscall.EINVAL}
	}
	return err
}
