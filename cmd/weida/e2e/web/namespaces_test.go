//go:build faults && long && linux

package web

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
)

// weir and a consumer are on one side of a link that the kernel spoils, and the broker on the other.
// With max_attempts = 1, a message that loses an attempt would be missing.
func TestBadLinksInNamespaces(t *testing.T) {
	const (
		filter = "nft add table inet bad { chain in { type filter hook input priority 0 ; %s ; } ; }"
		heal   = "nft delete table inet bad"
	)
	for name, c := range map[string]struct {
		records, size int
		both          []string // commands for both hosts
		// midway are commands for weir's host, once half the records have arrived, and after ends a stall.
		midway, after []string
		web           bool // the broker listens on TCP too
	}{
		"MTU 1280": {records: 200, size: 5000, both: []string{"ip link set eth0 mtu 1280"}},
		"10 % loss": {
			records: 200, size: 5000, both: []string{fmt.Sprintf(filter, "numgen random mod 10 == 0 drop")},
		},
		"32 kB/s": {
			records: 2, size: 500_000, both: []string{"tc qdisc add dev eth0 root tbf rate 32kbps burst 4k latency 1s"},
		},
		"no UDP": {
			records: 200, size: 5000, both: []string{fmt.Sprintf(filter, "meta l4proto udp drop")}, web: true,
		},
		"a stall": {records: 200, size: 5000, midway: []string{fmt.Sprintf(filter, "drop")}, after: []string{heal}},
		"a new address": {
			records: 200, size: 5000, midway: []string{"ip addr flush eth0", "ip addr add 10.212.0.9/24 dev eth0"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			near, far := launchtest.TwoHosts(t)
			apply := func(h launchtest.Host, commands []string) {
				for _, command := range commands {
					weidatest.Succeed(t, h.Run(command))
				}
			}
			apply(near, c.both)
			apply(far, c.both)
			dir := t.TempDir()
			file := filepath.Join(dir, "broker.toml")
			weidatest.Succeed(t, os.WriteFile(file, fmt.Appendf(nil,
				"[broker]\ndata_dir = %q\nlisten = [\"%s:7443\"]\n[admin]\n"+
					"listen = \"\"\n%smax_attempts = 1\ndead_letter = \"/dead\"\n[[queue]]\npath = \"/dead\"\n",
				dir, far.Address, openQueue), 0o600))
			args := []string{"broker", "run", "--config", file}
			if c.web {
				args = append(args, "--web-listen", far.Address+":7443")
			}
			b := weidatest.StartCommand(t, nil, nil, exec.Command(far.Program(weidatest.Binary(t)), args...))
			url := "weida://" + b.AwaitLine(b.Out, "weida://")
			if c.web {
				url += ",web://" + b.AwaitLine(b.Out, "web://")
			}
			consumer := weidatest.StartCommand(t, nil, nil, exec.Command(near.Program(weidatest.Binary(t)), "sub",
				"--queue", url))
			w := launchtest.NewWeir(t, t.TempDir())
			w.Program, w.Args = near.Program(w.Program), []string{"--sink", "weida", "--sink-url", url}
			w.Start()

			f := &forwarding{Weir: w, stop: func() {}}
			push := func(from, to int) {
				var lines []string
				for n := from; n < to; n++ {
					lines = append(lines, fmt.Sprintf("%0*d", c.size, n))
					f.sent.Send(lines[n-from])
					f.sent.Ack(lines[n-from], "")
				}
				cmd := w.Command("push")
				cmd.Stdin = strings.NewReader(strings.Join(lines, "\n"))
				weidatest.Succeed(t, cmd.Run())
			}
			push(0, c.records/2)
			f.balance(t, consumer.Out.String)
			apply(near, c.midway)
			if push(c.records/2, c.records); c.after != nil {
				<-time.After(stall)
				apply(near, c.after)
			}
			f.balance(t, consumer.Out.String)
			w.AwaitStatus("the last confirm", launch.Status.Settled)
			out, err := exec.Command(near.Program("awk"), "/eth0/ { print $10 }", "/proc/self/net/dev").Output()
			weidatest.Succeed(t, err)
			sent, err := strconv.Atoi(strings.TrimSpace(string(out)))
			weidatest.Succeed(t, err)
			if t.Logf("%d bytes sent for %d", sent, c.records*c.size); sent > 3*c.records*c.size {
				t.Error("that is over three times the payload")
			}
		})
	}
}

// stall is how long the link passes nothing. It is many times the silence timeout, and below the idle timeout.
const stall = 15 * time.Second
