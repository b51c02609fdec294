//go:build unix

package commands

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
)

func TestTheBrokerRestoresItsSockets(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "d")
	p := weidatest.StartCommand(t, nil, nil, exec.Command(weidatest.Binary(t), "broker", "run", "--data-dir", dir,
		"--anybody", "--queue", "/q", "--listen", "127.0.0.1:0", "--admin", ""))
	address := "weida+unix://" + p.AwaitLine(p.Out, "weida+unix://")
	for _, name := range []string{"broker.sock", "admin.sock"} {
		weidatest.Succeed(t, os.Remove(filepath.Join(dir, name)))
	}
	p.AwaitText(p.Log, func(log string) bool { return strings.Count(log, "created it again") == 2 })
	weidatest.Run(t, strings.NewReader("a\n"), "send", "--confirm", address).Want(t, 0, "", "")
	weidatest.Run(t, nil, "queue", "acknowledge", "--admin", filepath.Join(dir, "admin.sock")).
		Want(t, 0, "0 lost messages acknowledged\n", "")
}
