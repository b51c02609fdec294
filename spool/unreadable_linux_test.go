package spool_test

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// makeUnreadable takes a write lease on a file. That makes each nonblocking open fail, also for root, whom no mode
// keeps out.
func makeUnreadable(t *testing.T, name string) (restore func()) {
	t.Helper()
	file, err := os.OpenFile(name, os.O_RDWR, 0)
	must(t, err)
	t.Cleanup(func() { file.Close() })
	if _, err := unix.FcntlInt(file.Fd(), unix.F_SETLEASE, unix.F_WRLCK); err != nil {
		t.Skip("the file system has no leases:", err)
	}
	return func() { must(t, file.Close()) }
}
