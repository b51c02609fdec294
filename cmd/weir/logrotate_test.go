//go:build servers && linux

package main

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// The real logrotate rotates a file while weir runs, and twice while it is dead. Each line arrives once.
func TestLogrotate(t *testing.T) {
	logrotate := tool(t, "logrotate", "logrotate")
	for _, mode := range []string{
		"create", "create compress", "nocreate compress delaycompress", "copytruncate", "copytruncate compress",
		"create extension=.log",
	} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			logs, own := t.TempDir(), t.TempDir()
			path, config := filepath.Join(logs, "app.log"), filepath.Join(own, "logrotate.conf")
			writeFile(t, config, fmt.Sprintf("%s {\nrotate 20\n%s\n}\n", path,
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
