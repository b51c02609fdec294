package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/test/launchtest"
)

func TestCompareSkipsOnlyPeersThatCannotStart(t *testing.T) {
	weir := launchtest.Build(t, "cmd/weir")
	programs := t.TempDir()
	for _, name := range []string{"nats-server", "python3", "weir"} {
		script := "#!/bin/sh\necho 'this " + name + " is too old' >&2\nexit 1\n"
		if err := os.WriteFile(filepath.Join(programs, name), []byte(script), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", programs)
	compare := func(flags ...string) (status int, output string) {
		args := []string{
			"compare", "--dir", t.TempDir(), "--duration", "10ms", "--passes", "1", "--weir", weir,
			"--only", "^1 producer waiting.*: (weir|NATS|SQLite|beanstalkd)",
		}
		var out strings.Builder
		status = Main(append(args, flags...), &out, &out)
		return status, out.String()
	}

	for _, format := range []string{"--json=false", "--json"} {
		status, output := compare(format)
		for _, want := range []string{
			"each ack: weir", "NATS JetStream: skipped", "nats-server is too old", "SQLite: skipped",
			"python3 is too old", "not installed: beanstalkd",
		} {
			if status != 0 || !strings.Contains(output, want) {
				t.Fatalf("%s: got status %d, want 0 and %q in:\n%s", format, status, want, output)
			}
		}
	}
	for _, flag := range []string{"--weir", "--other"} {
		if status, output := compare(flag, filepath.Join(programs, "weir")); status == 0 {
			t.Errorf("a broken %s is no failure:\n%s", flag, output)
		}
	}
}
