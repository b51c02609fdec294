//go:build linux || darwin || freebsd

package ownership

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// makeDir creates a directory with the given owner and mode. Setting another owner requires root.
func makeDir(t *testing.T, path string, uid int, mode os.FileMode) string {
	t.Helper()
	if err := os.Mkdir(path, 0o700); err != nil {
		t.Fatal(err)
	}
	if uid != os.Geteuid() {
		if os.Geteuid() != root {
			t.Skip("skipped: only root can give a directory to another user")
		}
		if err := os.Chown(path, uid, uid); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Chmod(path, mode); err != nil {
		t.Fatal(err)
	}
	return path
}

const stranger = 54321

func TestDirsWritableByOthersAreRejected(t *testing.T) {
	own := os.Geteuid()
	for _, tc := range []struct {
		name   string
		uid    int
		mode   os.FileMode
		sticky bool
		fix    string // empty if the directory is accepted
	}{
		{"private", own, 0o700, false, ""},
		{"readable", own, 0o755, false, ""},
		{"others may write", own, 0o707, false, "chmod go-w "},
		{"all may write", own, 0o777, false, "chmod go-w "},
		{"another owner", stranger, 0o755, false, "chown -R "},
		{"another owner, and private", stranger, 0o700, true, "chown "},
		{"sticky, where that does not help", root, 0o777 | os.ModeSticky, false, "chmod go-w "},
		{"sticky", root, 0o777 | os.ModeSticky, true, ""},
		{"sticky, of another owner, who may remove files", stranger, 0o777 | os.ModeSticky, true, "chown "},
	} {
		t.Run(tc.name, func(t *testing.T) {
			path := makeDir(t, filepath.Join(t.TempDir(), "d"), tc.uid, tc.mode)
			err := CheckFolder(path, tc.sticky)
			if tc.fix == "" {
				if err != nil {
					t.Errorf("got %v, want no error", err)
				}
				return
			}
			if !errors.Is(err, ErrForeign) || !strings.Contains(err.Error(), tc.fix) {
				t.Errorf("got %v, want ErrForeign with %q", err, tc.fix)
			}
		})
	}
}

// A directory identifies its service only if no one but root could have created it.
func TestFolderOwner(t *testing.T) {
	if os.Geteuid() != root {
		t.Skip("skipped: needs root, to create a directory under /run")
	}
	above, err := os.MkdirTemp("/run", "weir-test-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(above) })
	if err := os.Chmod(above, 0o755); err != nil {
		t.Fatal(err)
	}
	service := makeDir(t, filepath.Join(above, "service"), stranger, 0o755)
	if uid, ok := FolderOwner(service); !ok || uid != stranger {
		t.Errorf("got %d, %v, want %d, true", uid, ok, stranger)
	}
	open := makeDir(t, filepath.Join(above, "open"), stranger, 0o775)
	if _, ok := FolderOwner(open); ok {
		t.Error("FolderOwner trusted a group-writable directory")
	}
	inTemp := makeDir(t, filepath.Join(t.TempDir(), "d"), stranger, 0o755)
	if _, ok := FolderOwner(inTemp); ok {
		t.Error("FolderOwner trusted a directory under the temporary directory")
	}
}
