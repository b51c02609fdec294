package launchtest

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

// ApplyFSGroup changes a volume as the kubelet does when it mounts one for a pod with an fsGroup: everything gets the
// group, which can read and write it. Only root can change the group. With -1 it stays, and all users get its
// permissions instead, because weir trusts a user's private group.
func ApplyFSGroup(t testing.TB, volume string, group int) {
	t.Helper()
	err := filepath.Walk(volume, func(path string, info fs.FileInfo, err error) error {
		if err != nil || info.Mode().Type() == fs.ModeSymlink {
			return err
		}
		mode := info.Mode() | 0o660
		if group == -1 {
			mode |= 0o006
		}
		if info.IsDir() {
			mode |= fs.ModeSetgid | 0o110
		}
		if err := os.Lchown(path, -1, group); err != nil {
			return err
		}
		return os.Chmod(path, mode)
	})
	if err != nil {
		t.Fatal(err)
	}
}
