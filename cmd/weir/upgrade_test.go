//go:build linux

package main

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

// previousRelease is the newest commit that has been deployed. Update it with each release.
const previousRelease = "d0e41e2"

// buildPrevious builds the previous release from the git history.
func buildPrevious(t testing.TB) string {
	t.Helper()
	dir := t.TempDir()
	out, err := exec.Command("git", "rev-parse", "--verify", previousRelease+"^{commit}").CombinedOutput()
	if err != nil {
		missing(t, fmt.Errorf("the history does not reach back to %s: %w: %s", previousRelease, err, out))
	}
	// git archive must run at the top of the checkout.
	script := `cd "$(git rev-parse --show-toplevel)" && git archive ` + previousRelease + ` | tar -x -C "$1" &&
		cd "$1" && go build -tags ` + smallestBuild() + ` -o "$1/weir" ./cmd/weir`
	build := exec.CommandContext(t.Context(), "bash", "-o", "pipefail", "-c", script, "bash", dir)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return filepath.Join(dir, "weir")
}

// While the endpoint is down, the previous and current releases alternate twice on the same
// directory, and each run accepts records. All records are eventually delivered, under distinct
// ids.
func TestUpgradeAndRollBackWithABacklog(t *testing.T) {
	skipUnlessFaults(t)
	previous := buildPrevious(t)
	for _, how := range []struct {
		name string
		end  func(r *rig)
	}{
		{"stopped", func(r *rig) {
			if code := r.stop(); code != 0 {
				r.t.Errorf("exit status %d\n%s", code, r.p.log)
			}
		}},
		{"killed", func(r *rig) { r.p.end(syscall.SIGKILL) }},
	} {
		t.Run(how.name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t, filepath.Join(t.TempDir(), "data"))
			for i, run := range []string{previous, binary, previous, binary} {
				r.binary = run
				if err := r.start(); errors.Is(err, errExited) {
					t.Fatalf("run %d of 4 (previous, this, previous, this release): %v", i+1, err)
				}
				r.mustPush(6000)
				if i < 3 {
					how.end(r)
				}
			}
			r.drain()
			r.verify("upgrade and roll back with a backlog")
			r.end.mu.Lock()
			defer r.end.mu.Unlock()
			if got, want := len(r.end.records), 4*6000; got != want {
				t.Errorf("%d records were delivered, want %d", got, want)
			}
		})
	}
}
