//go:build faults && linux

package durability

import (
	"fmt"
	"os"
	"slices"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/internal/test/launchtest"
)

// mountVolume returns a new file system of that many MiB.
func mountVolume(t *testing.T, mebibytes int) string {
	volume := t.TempDir()
	if err := syscall.Mount("tmpfs", volume, "tmpfs", 0, fmt.Sprintf("size=%dm,mode=0700", mebibytes)); err != nil {
		launchtest.Missing(t, os.NewSyscallError("mount", err))
	}
	t.Cleanup(func() { _ = syscall.Unmount(volume, syscall.MNT_DETACH) }) // otherwise removing it fails the test
	return volume
}

// The default limit of the log is a share of the volume, which a spill must neither lower nor use up.
func TestASpillLeavesTheLogItsSpace(t *testing.T) {
	t.Parallel()
	r := newSpillRig(t, mountVolume(t, 200))
	r.Env = append(r.Env, "WEIR_FAIL_IF_UNDELIVERED=false") // The volume is a tmpfs.
	r.sinks = append(r.sinks, spillSink{name: "second", path: gatedPath})
	r.start()
	before := r.status()
	const events = 900 // 90 MB, which fit into the log only once
	for range events / 100 {
		large := slices.Repeat([]spillEvent{{Key: busyKey, Text: fmt.Sprintf("%0100000d", 0)}}, 100)
		if !r.push(append(large, r.pairs(1, 0)...)...) {
			t.Fatalf("a push was refused:\n%s", r.run("status", 0))
		}
	}
	r.Await("a spill that stops", func() bool {
		r.showThatTheEndpointWorks()
		st := r.status()
		if st.FreeBytes < 64<<20 {
			t.Fatalf("%d bytes are free", st.FreeBytes)
		}
		return st.Sinks[0].OrderKeys.SpillLimit == "wab.min_free_bytes" && r.spilled() > 0
	})
	r.stop()
	r.start()
	if after := r.status(); after.MaxBytes < before.MaxBytes-1<<20 {
		t.Errorf("a restart has lowered wab.max_bytes from %d to %d", before.MaxBytes, after.MaxBytes)
	}
}
