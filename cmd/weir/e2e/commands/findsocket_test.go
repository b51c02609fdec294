package commands

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
)

func TestCommandsAndTheGoClientFindTheSameDaemon(t *testing.T) {
	program := weirtest.Binary(t)
	t.Chdir(t.TempDir())
	if err := os.Mkdir("weir-data", 0o700); err != nil { // it hides a packaged daemon
		t.Fatal(err)
	}
	wantFound := func(t *testing.T, socket string) {
		outputOf(t, exec.Command(program, "health"), "")
		outputOf(t, exec.Command(program, "push"), "record\n")
		if out := outputOf(t, exec.Command(program, "status"), ""); !strings.Contains(out, socket) {
			t.Error(out)
		}
		c := weir.New(weir.Options{})
		defer c.Close()
		if err := c.Health(t.Context()); err != nil {
			t.Error(err)
		}
	}
	local := weirtest.StartCommand(t, "weir-data", program, "run", "--admin", "")
	wantFound(t, "weir-data/weir.sock")

	// The daemon in the working directory is not the one that these variables name.
	weirtest.WriteFile(t, "invalid.toml", "[wab")
	for variable, want := range map[string]string{
		"WEIR_DATA_DIR=other": "other/weir.sock", "WEIR_CONFIG=missing.toml": "missing.toml",
		"WEIR_CONFIG=invalid.toml": "invalid.toml is not a valid", "WEIR_CONFIG_TEXT=[wab": "WEIR_CONFIG_TEXT is not a valid",
	} {
		push := exec.Command(program, "push")
		push.Env = append(os.Environ(), variable)
		push.Stdin = strings.NewReader("record\n")
		if out, err := push.CombinedOutput(); err == nil || !strings.Contains(string(out), want) {
			t.Errorf("%s: %v: %s", variable, err, out)
		}
	}
	local.Kill() // its socket file stays
	weirtest.StartCommand(t, "other", program, "run", "--admin", "", "--data-dir", "other")

	weirtest.WriteFile(t, "dir.toml", "\ufeff[wab]\r\ndir = 'other'\r\n")
	weirtest.WriteFile(t, "socket.toml", "socket.path = 'other/weir.sock'")
	for _, variable := range []string{
		"WEIR_DATA_DIR=other", "WEIR_WAB_DIR=other", "WEIR_SOCKET=other/weir.sock", "WEIR_SOCKET_PATH=other/weir.sock",
		"WEIR_CONFIG=dir.toml", "WEIR_CONFIG=socket.toml",
	} {
		t.Run(variable, func(t *testing.T) {
			name, value, _ := strings.Cut(variable, "=")
			t.Setenv(name, value)
			wantFound(t, "other/weir.sock")
		})
	}
}
