//go:build servers && linux

package durability

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
)

// The real logrotate rotates a file while weir runs, and twice while it is dead. Each line arrives once.
func TestLogrotate(t *testing.T) {
	logrotate := weirtest.Tool(t, "logrotate", "logrotate")
	for _, mode := range []string{
		"create", "create compress", "nocreate compress delaycompress", "copytruncate", "copytruncate compress",
		"create extension=.log",
	} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			logs, own := t.TempDir(), t.TempDir()
			path, config := filepath.Join(logs, "app.log"), filepath.Join(own, "logrotate.conf")
			weirtest.WriteFile(t, config, fmt.Sprintf("%s {\nrotate 20\n%s\n}\n", path,
				strings.NewReplacer(" ", "\n", "=", " ").Replace(mode)))
			r := &followed{newRig(t, filepath.Join(own, "data"), "WEIR_SOURCE_FILE_PATHS="+path), logs}
			r.end.up.Store(true)
			rotate := func() {
				r.log("app.log", 200)
				if out, err := exec.Command(logrotate, "-f", "-s", own+"/status", config).CombinedOutput(); err != nil {
					t.Fatalf("%v\n%s", err, out)
				}
				r.log("app.log", 200)
			}
			for round := range 3 {
				r.begin("app.log")
				rotate()
				r.arrive()
				if round < 2 {
					r.Kill()
					rotate()
					rotate()
				}
			}
			if st := r.drain(); len(st.Warnings) > 0 {
				t.Errorf("warnings: %q", st.Warnings)
			}
			r.verify("")
		})
	}
}

// The real logrotate rotates the file sink's output while weir runs, and while it is dead.
func TestLogrotateOfTheFileSink(t *testing.T) {
	logrotate := weirtest.Tool(t, "logrotate", "logrotate")
	for _, mode := range []string{"create", "create compress", "nocreate compress delaycompress", "copytruncate"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			own := t.TempDir()
			dir, path, config := filepath.Join(own, "data"), filepath.Join(own, "out"), filepath.Join(own, "conf")
			weirtest.WriteFile(t, config, fmt.Sprintf("%s {\nrotate 20\n%s\n}\n", path, strings.ReplaceAll(mode,
				" ", "\n")))
			weir := launchtest.NewWeir(t, dir, "WEIR_SINK_FILE_PATH="+path, "WEIR_SINK_FILE_FORMAT=lines")
			weir.Start()
			var want []string
			for round := range 4 {
				want = append(want, fmt.Sprint("record", round))
				weirtest.PushText(t, weir.SocketDir, want[round])
				weir.AwaitStatus("delivery", func(s launch.Status) bool { return s.Backlog == 0 })
				if round == 1 {
					weir.Kill()
				}
				if out, err := exec.Command(logrotate, "-f", "-s", own+"/status", config).CombinedOutput(); err != nil {
					t.Fatalf("%v\n%s", err, out)
				}
				if round == 1 {
					weir.Start()
				}
			}
			out, err := exec.Command("sh", "-c", `gzip -cdf "$0".[0-9]*`, path).Output()
			slices.Reverse(want)
			if got := strings.Fields(string(out)); err != nil || !slices.Equal(got, want) {
				t.Errorf("the rotations have %q, want %q: %v", got, want, err)
			}
		})
	}
}
