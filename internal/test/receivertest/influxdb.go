package receivertest

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/sinks/sinktest"
)

const influxConfig = `reporting-enabled = false
bind-address = %q
[meta]
dir = %q
[data]
dir = %q
wal-dir = %q
[http]
bind-address = %q
log-enabled = false
auth-enabled = %v
`

// InfluxDB runs InfluxDB 1.6, which accepts its line protocol. It returns 400 if a line cannot be
// parsed, but stores the other lines. A duplicate overwrites the same point.
func InfluxDB(t testing.TB) *Receiver {
	t.Helper()
	program := sinktest.Program(t, "influxd", install)
	r := newReceiver(t)
	internal, login := testaddr.Reserve(t), false // login enables authentication
	r.Command = func() *exec.Cmd {
		config := r.write("influxdb.conf", fmt.Sprintf(influxConfig, internal, filepath.Join(r.dir, "meta"),
			filepath.Join(r.dir, "data"), filepath.Join(r.dir, "wal"), r.Address, login))
		return exec.Command(program, "-config", config)
	}
	r.Ready = func() bool { return r.respondsWith("/ping", 204) }
	query := func(text string) string { return r.request("POST", "/query?db=records&q="+text, "") }
	started := time.Now().UnixNano()
	r.Record = func(n int) string { return fmt.Sprintf("orders,shop=a n=%di %d", n, started+int64(n)) }
	r.Bad = func(n int) string { return fmt.Sprintf("orders,shop=a n=%d=no", n) }
	requireLogin := func(password bool) {
		r.Stop()
		login = password
		r.Restart()
	}
	r.Break = func() { requireLogin(true) }
	r.Mend = func() { requireLogin(false) }
	r.Stored = func() []int {
		response := values[struct {
			Results []struct {
				Series []struct{ Values [][2]any }
			}
		}](t, []byte(query("SELECT+n+FROM+orders")))
		var all []int
		for _, result := range response[0].Results {
			for _, series := range result.Series {
				for _, point := range series.Values {
					n, _ := point[1].(float64)
					all = append(all, int(n))
				}
			}
		}
		return all
	}
	r.Start(t)
	query("CREATE+DATABASE+records")
	return r
}
