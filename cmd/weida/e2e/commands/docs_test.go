package commands

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/markdown"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/internal/test/testtier"
)

// TestDocumentWorks runs the shell examples in docs/weida/library.md.
func TestDocumentWorks(t *testing.T) {
	testtier.Full(t)
	bash, err := exec.LookPath("bash")
	if err != nil && os.Getenv("CI") == "true" {
		t.Fatal("missing: bash")
	}
	if err != nil {
		t.Skip("bash is missing: cannot run the document's commands")
	}
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "bin"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(weidatest.Binary(t), filepath.Join(dir, "bin", "weida")); err != nil {
		t.Fatal(err)
	}
	commands := ""
	for _, block := range markdown.Read(t, "../../../../docs/weida/library.md").Section("From the shell").Blocks() {
		if block.Language == "sh" {
			commands += block.Text
		}
	}
	if n := strings.Count(commands, "\n"); n < 10 {
		t.Errorf("got %d commands, want at least 10", n)
	}
	commands = strings.ReplaceAll(commands, "127.0.0.1:7443", testaddr.Reserve(t))
	cmd := exec.CommandContext(t.Context(), bash, "-c",
		"set -xeuo pipefail\ntrap 'kill $(jobs -p) 2>/dev/null || true; wait || true' EXIT\n"+commands)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "WEIDA_IDENTITY="+filepath.Join(dir, "identity"))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// The worker in docs/weida/queues.md fits on half a screen, and compiles.
func TestDocumentWorker(t *testing.T) {
	program := markdown.Read(t, "../../../../docs/weida/queues.md").Section("A complete worker").Code("go")[0]
	if lines := strings.Count(program, "\n"); lines > 28 {
		t.Errorf("the program has %d lines, want at most 28", lines)
	}
	launchtest.BuildSource(t, program)
}

// TestDocumentProgram runs the program in docs/weida/library.md and compares its output with the document.
func TestDocumentProgram(t *testing.T) {
	section := markdown.Read(t, "../../../../docs/weida/library.md").Section("A first program")
	program := section.Code("go")[0]
	want := section.Code("text")[0]
	if lines := strings.Count(program, "\n"); lines > 40 {
		t.Errorf("the program has %d lines, want at most 40", lines)
	}
	run := exec.CommandContext(t.Context(), launchtest.BuildSource(t, program))
	run.Dir = t.TempDir()
	if got, err := run.CombinedOutput(); err != nil || string(got) != want {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}
