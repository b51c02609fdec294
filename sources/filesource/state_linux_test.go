package filesource

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestAStateThatCannotBeSyncedDoesNotReplaceTheOld(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state")
	// Linux lets anybody write to /dev/null, but refuses to sync it.
	if err := errors.Join(replace(path, []byte("old")), os.Symlink(os.DevNull, path+".new")); err != nil {
		t.Fatal(err)
	}
	err := replace(path, []byte("new"))
	if text, _ := os.ReadFile(path); err == nil || string(text) != "old" {
		t.Errorf("the state is %q: %v", text, err)
	}
}
