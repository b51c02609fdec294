package interop

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/weida"
)

var python = flag.String("python", "", "a Python that has clients/python-weida and pytest; its check.sh passes one")

const pythonTests = "../../clients/python-weida/tests"

// notInPython lists the checks of what the Python package does not serve: raw streams, reports of progress,
// negotiated guarantees, and a broker.
var notInPython = []string{"raw_streams", "reports", "order", "published_order", "queue", "pushed_queue"}

// TestPython runs the Go checks against a Python server, and Python's against the Go server.
func TestPython(t *testing.T) {
	if *python == "" {
		t.Skip("left out: clients/python-weida/check.sh runs it")
	}
	client := must(weida.GenerateIdentity())(t)
	for _, carrier := range []string{"quic", "unix"} {
		t.Run("go to python over "+carrier, func(t *testing.T) {
			names := slices.DeleteFunc(slices.Sorted(maps.Keys(goChecks)), func(name string) bool {
				return slices.Contains(notInPython, name)
			})
			at := startPython(t, client.Fingerprint())
			checkFromGo(t, names, map[string]string{
				"base": at[carrier], "trusted": at["trusted"], "uid": fmt.Sprint("uid ", os.Getuid()),
			}, client)
		})
		t.Run("python to go over "+carrier, func(t *testing.T) {
			pytest := exec.CommandContext(t.Context(), *python, "-m", "pytest", "against_go.py")
			pytest.Dir = pythonTests
			pytest.Env = append(os.Environ(), "GO_SERVER="+startGo(t, client.Fingerprint())[carrier])
			if out, err := pytest.CombinedOutput(); err != nil {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
}

// startPython runs the Python server until the test ends, and returns its addresses.
func startPython(t *testing.T, client weida.Fingerprint) map[string]string {
	cmd := exec.Command(*python, pythonTests+"/server.py", socketDir(t), client.String())
	cmd.Stderr = os.Stderr
	stdin := must(cmd.StdinPipe())(t)
	p := launchtest.Start(t, cmd)
	t.Cleanup(func() {
		check(t, stdin.Close())
		check(t, p.Wait())
	})
	at := map[string]string{}
	for line := range strings.Lines(p.AwaitText(p.Out, func(s string) bool { return strings.HasSuffix(s, "ready\n") })) {
		name, address, _ := strings.Cut(strings.TrimSpace(line), "=")
		at[name] = address
	}
	return at
}
