package inventory_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/internal/inventory"
)

func TestReplaysAndAnErasureExcludeEachOther(t *testing.T) {
	dir := t.TempDir()
	take := func(lock func(string) (func(), error)) func() {
		t.Helper()
		unlock, err := lock(dir)
		if err != nil {
			t.Fatal(err)
		}
		return unlock
	}
	wantRefusal := func(lock func(string) (func(), error), reason string) {
		t.Helper()
		if _, err := lock(dir); err == nil || !strings.Contains(err.Error(), reason) {
			t.Fatalf("got %v, want %q", err, reason)
		}
	}
	wantRefusal(inventory.LockForReplay, "not a data directory")
	wantRefusal(inventory.LockForErasure, "cannot tell")
	if err := os.WriteFile(filepath.Join(dir, "instance"), nil, 0o600); err != nil {
		t.Fatal(err)
	}

	for _, unlock := range []func(){take(inventory.LockForReplay), take(inventory.LockForReplay)} {
		wantRefusal(inventory.LockForErasure, "because a replay is running")
		unlock()
	}
	unlock := take(inventory.LockForErasure)
	defer unlock()
	wantRefusal(inventory.LockForReplay, "weir erase is running")
}
