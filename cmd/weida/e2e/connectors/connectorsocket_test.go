//go:build servers && linux

package connectors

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
	"github.com/weir-agent/weir/sinks/sinktest"
)

// Messages go from a real socket through a queue to another. Each socket type is dialled once and dials
// once. The peers are pyzmq and nngcat.
func TestSocketConnectors(t *testing.T) {
	t.Parallel()
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	python := filepath.Join(cache, "weir", "senders", "bin", "python")
	launchtest.Missing(t, exec.Command(python, "-c", "import zmq").Run())
	nngcat := sinktest.Program(t, "nngcat", "make sinks-servers")
	lines := ""
	for i := range 100 {
		lines += fmt.Sprintf("a.%d\t%s\n", i, strings.Repeat("x", 5*i))
	}
	unfit := "one frame\na\t" + strings.Repeat("x", 100_000) + "\n"
	cases := []struct{ protocol, from, sender, to, receiver, input, want string }{
		{"zmq", "rep", "REQ", "req", "REP", lines, lines},
		{"zmq", "pull", "PUSH", "push", "PULL", unfit + lines, lines},
		{"zmq", "sub/b.", "PUB", "push", "PULL", "a.1\tno\nb.1\tyes\n", "b.1\tyes\nb.1\tyes\n"},
		{"nng", "pull", "push", "push", "pull", "21.5", "\"21.5\"\n\"21.5\"\n"},
	}
	config := ""
	var checks []func()
	for _, c := range cases {
		for _, listen := range []bool{true, false} {
			name, in, out := fmt.Sprint("c", len(checks)), testaddr.Reserve(t), testaddr.Reserve(t)
			settings := []string{fmt.Sprint("listen = ", listen), fmt.Sprint("lossy = ", c.from != "rep")}
			if c.protocol == "zmq" {
				settings = append(settings, `convert = "topic-frame"`, `max_message_bytes = "1KiB"`)
			}
			config += fmt.Sprintf("[[queue]]\npath = \"/%s\"\ndurability = \"written\"\n", name) +
				connectorTable(name+"-in", "/"+name, "from", c.protocol+"://"+in+"/"+c.from, settings...) +
				connectorTable(name+"-out", "/"+name, "to", c.protocol+"://"+out+"/"+c.to, settings...)
			peer := func(kind, address string, flags ...string) *launchtest.Process {
				mode := map[bool]string{true: "connect", false: "bind"}[listen]
				cmd := exec.Command(python, "testdata/zeromq_peer.py", kind, mode, "tcp://"+address)
				if c.protocol == "nng" {
					cmd = exec.Command(nngcat, append(flags, "--"+kind, "--async", "--"+mode, "tcp://"+address)...)
				}
				cmd.Stdin = strings.NewReader(c.input)
				return launchtest.Start(t, cmd)
			}
			peer(c.sender, in, "--data", c.input, "--interval", "1")
			receiver := peer(c.receiver, out, "--quoted")
			checks = append(checks, func() {
				got := receiver.AwaitText(receiver.Out, func(s string) bool { return len(s) >= len(c.want) })
				if !strings.HasPrefix(got, c.want) {
					t.Errorf("%s %s, listen %t: got %q, want %q", c.protocol, c.from, listen, got, c.want)
				}
			})
		}
	}
	_, file := weidatest.BrokerDir(t, config)
	p, _ := weidatest.Broker(t, file, len(checks))
	for _, check := range checks {
		check()
	}
	p.AwaitText(p.Log, weidatest.Contains("dropped a message"))
	p.MustStop()
}
