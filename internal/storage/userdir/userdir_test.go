//go:build linux || darwin || freebsd

package userdir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/internal/system/ownership"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestOnlyALinkToAPrivateDirectoryOpens(t *testing.T) {
	t.Chdir(t.TempDir())
	must(t, os.Mkdir("private", 0o700))
	must(t, os.Mkdir("public", 0o700))
	must(t, os.Chmod("public", 0o777))
	must(t, os.WriteFile("file", nil, 0o600))
	for _, target := range []string{"private", "public", "file", "nothing", "to-private"} {
		must(t, os.Symlink(target, "to-"+target))
	}
	for path, want := range map[string]error{
		"private":       nil,
		"to-private":    nil,
		"to-private/":   nil,
		"to-to-private": nil,
		"to-public":     ownership.ErrForeign,
		"to-file":       syscall.ENOTDIR,
		"to-nothing":    fs.ErrNotExist,
		"nothing":       fs.ErrNotExist,
	} {
		dir, err := OpenPrivate(path)
		if !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", path, err, want)
		}
		if err != nil {
			continue
		}
		// A lock checks that its directory is still in place.
		lock, err := dir.Lock(".")
		must(t, err)
		must(t, errors.Join(lock.Check(), lock.Close(), dir.Close()))
	}
}

func TestAnotherUsersLinkIsNotFollowed(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("giving a link to another user needs root")
	}
	const nobody = 65534
	link := filepath.Join(t.TempDir(), "link")
	must(t, os.Symlink(t.TempDir(), link))
	must(t, os.Lchown(link, nobody, nobody))
	if _, err := Open(link); !errors.Is(err, ownership.ErrForeign) {
		t.Errorf("got %v, want %v", err, ownership.ErrForeign)
	}
}
