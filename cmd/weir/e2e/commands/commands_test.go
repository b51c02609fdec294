package commands

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/launchtest"
)

func outputOf(t *testing.T, cmd *exec.Cmd, stdin string) string {
	t.Helper()
	var said strings.Builder
	cmd.Stdin = strings.NewReader(stdin)
	cmd.Stderr = &said
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v\n%s", cmd.Args[1:], err, &said)
	}
	return string(out)
}

func TestACoordinateIsKnownAfterASinkIsAdded(t *testing.T) {
	config := filepath.Join(t.TempDir(), "weir.toml")
	weirtest.WriteFile(t, config, "[sink]\ntype = 'discard'\n")
	w := launchtest.NewWeir(t, filepath.Join(t.TempDir(), "data"), "WEIR_CONFIG="+config)
	w.Start()
	outputOf(t, w.Command("drain", "pause"), "")
	coordinate := outputOf(t, w.Command("push", "--tracked"), "record\n")
	w.Stop()

	weirtest.WriteFile(t, config, "[[sink]]\nname = 'default'\ntype = 'discard'\n[[sink]]\nname = 'second'\ntype = 'discard'\n")
	w.Start()
	outputOf(t, w.Command("drain", "resume"), "")
	outputOf(t, w.Command("drain", "wait"), "")
	w.Stop() // it removes the segment
	said := outputOf(t, w.Command("where", strings.TrimSpace(coordinate)), "")
	if strings.Count(said, ": delivered") != 2 || strings.Contains(said, `"record"`) {
		t.Errorf("want a record that has left the disk, and that both sinks have:\n%s", said)
	}
}

func TestPushAndHealthFindTheSocketByTheConfigurationVariable(t *testing.T) {
	w := launchtest.NewWeir(t, filepath.Join(t.TempDir(), "data"))
	w.Start()
	config := filepath.Join(t.TempDir(), "weir.toml")
	weirtest.WriteFile(t, config, fmt.Sprintf("[socket]\npath = %q\n", w.Socket))
	run := func(variables []string, args ...string) {
		cmd := w.Command(args...)
		cmd.Env = append(os.Environ(), variables...)
		outputOf(t, cmd, "record\n")
	}
	run([]string{"WEIR_CONFIG=" + config}, "push")
	run([]string{"WEIR_CONFIG=" + config}, "health")

	weirtest.WriteFile(t, config, "[socket]\npath = 'nowhere'\n")
	run([]string{"WEIR_CONFIG=" + config}, "push", "--socket", w.Socket)
	run([]string{"WEIR_CONFIG=" + config, "WEIR_SOCKET=" + w.Socket}, "push")
}
