package commands

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/internal/test/testtier"
)

// script extracts a document's shell commands and its hidden checks, which have the form <!-- then:
// COMMAND -->.
func script(text string) (commands string, n int) {
	var b strings.Builder
	inside := false
	for line := range strings.Lines(text) {
		check, isCheck := strings.CutPrefix(line, "<!-- then: ")
		switch {
		case strings.HasPrefix(line, "```"):
			inside = line == "```sh\n"
			fmt.Fprintf(&b, "echo '--- block' >&2\n")
		case inside:
			b.WriteString(line)
			n++
		case isCheck:
			b.WriteString(strings.TrimSuffix(check, " -->\n") + "\n")
		}
	}
	return b.String(), n
}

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
	commands, n := script(weidatest.Section(t, "../../../../docs/weida/library.md", "From the shell"))
	if n < 10 {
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

// docs/weida/broker-configuration.md matches the output of `make docs`.
func TestConfigReferenceIsCurrent(t *testing.T) {
	const file = "../../../../docs/weida/broker-configuration.md"
	got, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if want := weidatest.Run(t, nil, "broker", "config", "reference"); string(got) != want.Out {
		t.Errorf("%s is out of date: run make docs", file)
	}
}

// The worker in docs/weida/queues.md fits on half a screen, and compiles.
func TestDocumentWorker(t *testing.T) {
	_, program, _ := strings.Cut(weidatest.Section(t, "../../../../docs/weida/queues.md", "A complete worker"), "```go\n")
	program, _, _ = strings.Cut(program, "```")
	if lines := strings.Count(program, "\n"); lines > 28 {
		t.Errorf("the program has %d lines, want at most 28", lines)
	}
	launchtest.BuildSource(t, program)
}

// TestDocumentProgram runs the program in docs/weida/library.md and compares its output with the document.
func TestDocumentProgram(t *testing.T) {
	parts := strings.Split(weidatest.Section(t, "../../../../docs/weida/library.md", "A first program"), "\n```")
	if len(parts) != 5 {
		t.Fatal("the section needs two code blocks: a program, and what it prints")
	}
	program, want := strings.TrimPrefix(parts[1], "go\n"), strings.TrimPrefix(parts[3], "text\n")
	if lines := strings.Count(program, "\n") + 1; lines > 40 {
		t.Errorf("the program has %d lines, want at most 40", lines)
	}
	run := exec.CommandContext(t.Context(), launchtest.BuildSource(t, program))
	run.Dir = t.TempDir()
	if got, err := run.CombinedOutput(); err != nil || strings.TrimSpace(string(got)) != want {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}
