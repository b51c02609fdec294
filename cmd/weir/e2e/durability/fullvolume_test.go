//go:build faults && linux

package durability

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/internal/test/launchtest"
)

// The log stops at a segment that does not fit, while more than wab.min_free_bytes is still free.
func TestAFullVolumeIsNamedAndAGrownOneIsUsed(t *testing.T) {
	volume := t.TempDir()
	if err := syscall.Mount("tmpfs", volume, "tmpfs", 0, "size=120m,mode=0700"); err != nil {
		launchtest.Missing(t, os.NewSyscallError("mount", err))
	}
	t.Cleanup(func() { _ = syscall.Unmount(volume, syscall.MNT_DETACH) }) // otherwise removing it fails the test
	w := launchtest.NewWeir(t, filepath.Join(volume, "data"))
	w.Start()
	run := func(args ...string) string {
		out, _ := w.Command(args...).CombinedOutput() // the text shows a failure
		return string(out)
	}
	push := func() error {
		cmd := w.Command("push")
		cmd.Stdin = bytes.NewReader(bytes.Repeat([]byte(strings.Repeat("x", 100_000)+"\n"), 700))
		return cmd.Run()
	}
	run("drain", "pause")
	if push() == nil {
		t.Fatal("everything fits on the volume")
	}
	status := run("status")
	if !strings.Contains(status, "The file system is full") || strings.Contains(status, "Check the disk") {
		t.Errorf("the status of a full volume:\n%s", status)
	}
	if err := syscall.Mount("tmpfs", volume, "tmpfs", syscall.MS_REMOUNT, "size=400m"); err != nil {
		t.Fatal(err)
	}
	run("reload")
	if err := push(); err != nil {
		t.Errorf("after the volume has grown: %v\n%s", err, run("status"))
	}
}
