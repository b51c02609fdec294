package durabledir

import (
	"os"
	"testing"
)

// Windows refuses to flush a handle without write access, as a network share does for any directory.
func TestADirectoryThatCannotBeFlushedIsNoError(t *testing.T) {
	dir, err := os.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	if dir.Sync() == nil {
		t.Fatal("the flush has succeeded")
	}
	if err := Flush(dir); err != nil {
		t.Error(err)
	}
	dir.Close()
	if Flush(dir) == nil {
		t.Error("another error is hidden too")
	}
}
