package identity

import (
	"os"
	"path/filepath"
	"testing"
)

// Windows reports mode 0666 for every writable file, whoever can read it.
func TestIdentityDirOpensOnWindows(t *testing.T) {
	// Not t.TempDir: its RemoveAll fails under Wine 8.
	dir, err := os.MkdirTemp("", "identity")
	if err != nil {
		t.Fatal(err)
	}
	defer os.Remove(dir)
	defer os.Remove(filepath.Join(dir, identityFile))
	if _, err := OpenIdentityDir(dir); err != nil {
		t.Fatal(err)
	}
}
