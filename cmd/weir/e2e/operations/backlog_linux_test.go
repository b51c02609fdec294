package operations

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/certtest"
	"github.com/weir-agent/weir/internal/test/launchtest"
)

// asInOurUnits runs its arguments with /proc mounted as ProcSubset=pid does, in a network namespace whose somaxconn is
// $0.
const asInOurUnits = `ip link set lo up && echo "$0" >/proc/sys/net/core/somaxconn &&
mount -t proc -o subset=pid proc /proc && exec "$@"`

func TestListenersKeepTheirBacklogWithoutProcSys(t *testing.T) {
	ss := weirtest.Tool(t, "ss", "iproute2")
	if os.Geteuid() != 0 {
		launchtest.Missing(t, errors.New("namespaces need root"))
	}
	cert, key := certtest.Authority(t, "weir").Files(t)
	connector := func(scheme string, port int) string {
		return fmt.Sprintf("\n[[connector]]\nname = %[1]q\nqueue = '/q'\nfrom = '%[1]s://127.0.0.1:%d/pull'\n"+
			"listen = true\nlossy = true", scheme, port)
	}
	for _, daemon := range []struct {
		name      string
		command   []string
		config    string
		listeners int
	}{
		{"weir", []string{weirtest.Binary(t), "run"}, fmt.Sprintf(`
			admin.listen = "127.0.0.1:7001"
			wab.segment_bytes = "1MiB"
			sink.type = "discard"
			source.http.listen = "127.0.0.1:7002"
			source.otlp.listen = ["127.0.0.1:7003"]
			source.weida = {web_listen = ["127.0.0.1:7004"], anybody = true}
			listener.tls = {listen = "127.0.0.1:7005", cert_file = %[1]q, key_file = %[2]q, ca_file = %[1]q}
			`, cert, key), 5},
		{"weida", []string{launchtest.Build(t, "cmd/weida"), "broker", "run"}, `
			admin.listen = "127.0.0.1:7001"
			trust.anybody = true
			web = {listen = ["127.0.0.1:7002"], listen_plain = ["127.0.0.1:7003"]}
			[[queue]]
			path = "/q"` + connector("zmq", 7004) + connector("nng", 7005), 5},
	} {
		for _, limit := range []string{"4096", "8192"} {
			t.Run(daemon.name+"/"+limit, func(t *testing.T) {
				cmd := exec.Command("unshare", "--mount", "--net", "sh", "-c", asInOurUnits, limit)
				cmd.Args = append(append(cmd.Args, daemon.command...), "--config", "daemon.toml", "--data-dir", "data")
				cmd.Dir = t.TempDir()
				weirtest.WriteFile(t, filepath.Join(cmd.Dir, "daemon.toml"), daemon.config)
				p := launchtest.Start(t, cmd)
				p.AwaitText(p.Log, func(log string) bool { return log != "" }) // the namespace exists now
				var listing []byte
				defer func() { t.Logf("the listeners were:\n%s", listing) }()
				p.Await("each listener to have the backlog "+limit, func() bool {
					namespace := fmt.Sprintf("--net=/proc/%d/ns/net", cmd.Process.Pid)
					var err error
					if listing, err = exec.Command("nsenter", namespace, ss, "-ltnH").CombinedOutput(); err != nil {
						t.Fatal(err)
					}
					return strings.Count(string(listing), " "+limit+" ") == daemon.listeners
				})
			})
		}
	}
}
