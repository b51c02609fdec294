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

// previousRelease is the newest commit that has been deployed. Update it with each release.
const previousRelease = "d0e41e2"

// While the endpoint is down, the previous and current releases alternate twice on the same
// directory, and each run accepts records. All records are eventually delivered, under distinct
// ids.
func TestUpgradeAndRollBackWithABacklog(t *testing.T) {
	previous := launchtest.BuildRelease(t, previousRelease, "cmd/weir", "-tags="+weirtest.SmallestBuild())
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
			for i, run := range []string{previous, weirtest.Binary(t), previous, weirtest.Binary(t)} {
				r.Program = run
				if err := r.TryStart(); errors.Is(err, launch.ErrExited) {
					t.Fatalf("run %d of 4 (previous, this, previous, this release): %v", i+1, err)
				}
				r.mustPush(6000)
				if i < 3 {
					how.end(r)
				}
			}
			r.drain()
			r.verify("upgrade and roll back with a backlog")
			if got, want := len(r.end.Records()), 4*6000; got != want {
				t.Errorf("%d records were delivered, want %d", got, want)
			}
		})
	}
}
