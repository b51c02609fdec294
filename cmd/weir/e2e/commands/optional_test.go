package commands

import (
	"errors"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/launchtest"
)

// A build with the tags links none of the client libraries, and reports an error if an excluded
// sink is configured.
func TestSinksCanBeLeftOut(t *testing.T) {
	t.Parallel()
	tags := weirtest.SmallestBuild()
	small := launchtest.Build(t, "cmd/weir", "-tags="+tags)
	out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", "-tags", tags, "../..").Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, o := range weirtest.Optional {
		if strings.Contains("\n"+string(out), "\n"+o.Client) {
			t.Errorf("with the tag %s there is still a package of %s", o.Tag, o.Client)
		}
		file := filepath.Join(t.TempDir(), "weir.toml")
		weirtest.WriteFile(t, file, "[sink]\ntype = \""+o.Sink+"\"\n"+o.Example)
		if out, err := exec.CommandContext(t.Context(), weirtest.Binary(t), "config", "check", "--config",
			file).CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", o.Sink, err, out)
		}
		text, err := exec.CommandContext(t.Context(), small, "config", "check", "--config", file).CombinedOutput()
		exit, _ := errors.AsType[*exec.ExitError](err)
		if want := file + `:2: sink.type: "` + o.Sink + `" was left out of this build of weir (build tag ` + o.Tag +
			")"; exit == nil || exit.ExitCode() != 2 || !strings.Contains(string(text), want) {
			t.Errorf("%s without it: %v\n%s", o.Sink, err, text)
		}
	}
}

// Every configuration in deploy/examples is valid, and every optional sink has one.
func TestExamplesAreValid(t *testing.T) {
	files, err := filepath.Glob("../../../../deploy/examples/*.toml")
	if err != nil {
		t.Fatal(err)
	}
	seen := map[string]bool{}
	for _, file := range files {
		seen[strings.TrimSuffix(filepath.Base(file), ".toml")] = true
		if out, err := exec.CommandContext(t.Context(), weirtest.Binary(t), "config", "check", "--config",
			file).CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", file, err, out)
		}
	}
	for _, o := range weirtest.Optional {
		if !seen[o.Sink] {
			t.Errorf("no example for %s", o.Sink)
		}
	}
}
