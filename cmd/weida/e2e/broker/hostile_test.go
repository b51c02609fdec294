package broker

import (
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testtier"
)

// Hostile aioquic clients hold open as many handshakes, connections and streams with partial
// headers as they can. The broker's memory stays bounded, and it keeps serving other clients.
func TestHostileQUICClients(t *testing.T) {
	testtier.Full(t)
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	python := filepath.Join(cache, "weir", "senders", "bin", "python")
	if err := exec.Command(python, "-c", "import aioquic").Run(); err != nil {
		launchtest.Missing(t, fmt.Errorf("aioquic in %s (make sources-programs): %w", python, err))
	}
	_, file := weidatest.BrokerDir(t, "[[queue]]\npath = \"/q\"\n")
	p, urls := weidatest.Broker(t, file, 1)
	address, err := url.Parse(urls[0])
	if err != nil {
		t.Fatal(err)
	}
	hostile := exec.Command(python, filepath.Join("testdata", "hostile.py"), address.Hostname(), address.Port(), "200",
		"200", "50")
	in, err := hostile.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	clients := launchtest.Start(t, hostile)
	defer func() {
		_ = in.Close() // makes the script exit
		clients.AwaitExit()
	}()
	clients.AwaitText(clients.Out, weidatest.Contains("all have tried"))
	for i := range 10 {
		weidatest.Run(t, strings.NewReader("x"), "request", urls[0], "--framing", "raw").Want(t, 0, "", "")
		weidatest.Run(t, nil, "sub", urls[1], "--queue", "--count", "1").Want(t, 0, "x\n", "")
		if peak := peakMiB(t, p.PID()); peak > 256 {
			t.Fatalf("round %d: the broker used %d MiB, want 256 at most", i, peak)
		}
	}
}
