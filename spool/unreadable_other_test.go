//go:build !linux && !windows

package spool_test

import (
	"os"
	"testing"
)

func makeUnreadable(t *testing.T, name string) (restore func()) {
	t.Helper()
	if os.Geteuid() == 0 {
		t.Skip("root can read any file")
	}
	must(t, os.Chmod(name, 0))
	return func() { must(t, os.Chmod(name, 0o600)) }
}
