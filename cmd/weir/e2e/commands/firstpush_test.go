package commands

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/launchtest"
)

func TestTheLoggedPushWorksInAnyPath(t *testing.T) {
	t.Parallel()
	logged := regexp.MustCompile(`.*push a first record.*\n`)
	for _, name := range []string{"it's my $HOME", strings.Repeat("deep ", 25)} {
		run := exec.Command(weirtest.Binary(t), "run", "--admin", "")
		run.Dir = filepath.Join(t.TempDir(), name)
		run.Env = []string{"WEIR_LOG_FORMAT=json"}
		if err := os.Mkdir(run.Dir, 0o700); err != nil {
			t.Fatal(err)
		}
		p := launchtest.Start(t, run)
		var line struct{ Command string }
		if err := json.Unmarshal([]byte(logged.FindString(p.AwaitText(p.Log, logged.MatchString))), &line); err != nil {
			t.Fatal(err)
		}
		push := exec.Command("sh", "-c", line.Command)
		push.Env = []string{"PATH=" + filepath.Dir(weirtest.Binary(t))}
		if out, err := push.CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", line.Command, err, out)
		}
	}
}

func TestASocketPathThatIsTooLongIsNamed(t *testing.T) {
	path := filepath.Join(t.TempDir(), strings.Repeat("x", 108))
	for _, args := range [][]string{{"push", "--socket", path}, {"status", "--admin-socket", path}} {
		out, err := exec.Command(weirtest.Binary(t), args...).CombinedOutput()
		if err == nil || !strings.Contains(string(out), "too long for a socket") {
			t.Errorf("%s: %v\n%s", args[0], err, out)
		}
	}
}
