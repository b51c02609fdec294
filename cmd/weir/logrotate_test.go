//go:build servers && linux

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/launch"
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
			r := newRig(t, filepath.Join(own, "data"), "WEIR_SOURCE_FILE_PATHS="+path)
			r.end.up.Store(true)
			last := ""
			write := func() {
				out, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
				if err != nil {
					t.Fatal(err)
				}
				defer out.Close()
				for range 200 {
					last = fmt.Sprint("line ", payloads.Add(1))
					fmt.Fprintln(out, last)
					r.sent.Send(last)
					r.ack(last, false)
				}
			}
			rotate := func() {
				write()
				if out, err := exec.Command(logrotate, "-f", "-s", own+"/status", config).CombinedOutput(); err != nil {
					t.Fatalf("%v\n%s", err, out)
				}
				write()
			}
			for round := range 3 {
				write()
				r.Start()
				r.AwaitStatus("the newest line", func(launch.Status) bool { return r.end.Copies(last) > 0 })
				rotate()
				r.AwaitStatus("the newest line", func(launch.Status) bool { return r.end.Copies(last) > 0 })
				if round < 2 {
					r.Kill()
					rotate()
					rotate()
				}
			}
			for _, line := range r.sent.Acked() {
				if r.end.Copies(line) == 0 {
					r.AwaitStatus(line, func(launch.Status) bool { return r.end.Copies(line) > 0 })
				}
			}
			if st := r.drain(); len(st.Warnings) > 0 {
				t.Errorf("warnings: %q", st.Warnings)
			}
			r.verify("")
		})
	}
}
