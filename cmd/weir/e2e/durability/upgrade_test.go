//go:build faults && linux

package durability

import (
	"errors"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
)

// While the endpoint is down, the last release and then this one accept records in the same directory. All records
// are eventually delivered, under distinct ids.
func TestUpgradeWithABacklog(t *testing.T) {
	previous := launchtest.BuildRelease(t, launchtest.LastRelease, "cmd/weir")
	for _, how := range []struct {
		name string
		end  func(r *rig)
	}{
		{"stopped", func(r *rig) {
			if code := r.stop(); code != 0 {
				r.t.Errorf("exit status %d\n%s", code, r.Log)
			}
		}},
		{"killed", func(r *rig) { r.End(syscall.SIGKILL) }},
	} {
		t.Run(how.name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t, filepath.Join(t.TempDir(), "data"))
			for i, run := range []string{previous, weirtest.Binary(t)} {
				r.Program = run
				if err := r.TryStart(); errors.Is(err, launch.ErrExited) {
					t.Fatalf("run %d of 2: %v", i+1, err)
				}
				r.mustPush(6000)
				if i == 0 {
					how.end(r)
				}
			}
			r.drain()
			r.verify("upgrade with a backlog")
			if got, want := len(r.end.Records()), 2*6000; got != want {
				t.Errorf("%d records were delivered, want %d", got, want)
			}
		})
	}
}
