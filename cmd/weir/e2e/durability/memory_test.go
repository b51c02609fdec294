//go:build linux

package durability

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// Startup memory is released before the daemon reports that it is ready.
func TestIdleMemory(t *testing.T) {
	r := newRig(t, t.TempDir())
	if err := r.TryStart(); err != nil {
		t.Fatal(err)
	}
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", r.PID()))
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(status), "VmRSS:")
	var kib int
	if _, err := fmt.Sscan(rest, &kib); err != nil {
		t.Fatal(err)
	}
	if kib > 32<<10 {
		t.Errorf("an idle daemon has %d KiB in memory, want 32 MiB at most", kib)
	}
}
