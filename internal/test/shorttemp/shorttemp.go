// Package shorttemp moves the temporary directory to /tmp if its path leaves too little room for a socket. A test
// package that opens Unix sockets imports it, directly or through launchtest.
//
// The path of a socket has at most 103 bytes on macOS. TMPDIR takes 49 of them there, and t.TempDir up to 79 more.
//
// If that directory is in memory, the package moves it to /var/tmp, because a daemon behaves differently on a disk
// that does not last.
package shorttemp

import (
	"os"
	"regexp"
	"runtime"

	"github.com/weir-agent/weir/internal/system/filesystem"
)

// short matches a directory that leaves 16 bytes after the longest t.TempDir, and needs no quotes in a shell.
var short = regexp.MustCompile(`^/[\w/]{1,7}$`)

// The variable is set before any test runs, because t.Setenv is not allowed in parallel tests.
func init() {
	if runtime.GOOS != "windows" && !short.MatchString(os.TempDir()) {
		_ = os.Setenv("TMPDIR", "/tmp") // the name is valid
	}
	if runtime.GOOS == "linux" && filesystem.IsTemporary(os.TempDir()) {
		_ = os.Setenv("TMPDIR", "/var/tmp") // the name is valid
	}
}
