package receivertest

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/weir-agent/weir/sinks/sinktest"
)

// VictoriaLogs runs VictoriaLogs, which accepts the Elasticsearch bulk format. It returns 400 if a
// line has a bad time, but stores the preceding lines. It stores duplicates. It buffers the last few
// seconds of records in memory, so tests stop it gracefully instead of killing it.
//
// Its /insert/jsonline endpoint is unsuitable for weir: it returns 200 and drops lines that it
// cannot parse.
func VictoriaLogs(t testing.TB) *Receiver {
	r := victoriaLogs(t, "n")
	r.Bad = func(n int) string { return fmt.Sprintf(`{"n":%d,"time":"yesterday"}`, n) }
	return r
}

// Loki runs VictoriaLogs as a stand-in for Loki. It parses lines that are JSON.
func Loki(t testing.TB) *Receiver {
	r := victoriaLogs(t, "n")
	r.Path = "/insert"
	r.Bad = notUTF8
	return r
}

// Splunk runs VictoriaLogs as a stand-in for Splunk's HTTP Event Collector.
func Splunk(t testing.TB) *Receiver { return victoriaLogs(t, "event.n") }

// Datadog runs VictoriaLogs as a stand-in for Datadog.
func Datadog(t testing.TB) *Receiver {
	r := victoriaLogs(t, "_msg")
	r.Bad = notUTF8
	return r
}

// notUTF8 returns a record that cannot be encoded as a JSON string.
func notUTF8(n int) string { return fmt.Sprintf("number %d \xff", n) }

// victoriaLogs runs VictoriaLogs. field names the log field that holds either a record's number or
// the whole record.
func victoriaLogs(t testing.TB, field string) *Receiver {
	t.Helper()
	program := sinktest.Program(t, "victoria-logs", install)
	r := newReceiver(t)
	prefix := "" // prefix of all its URL paths
	r.Command = func() *exec.Cmd {
		return exec.Command(program, "-storageDataPath="+filepath.Join(r.dir, "data"),
			"-httpListenAddr="+r.Address, "-http.pathPrefix="+prefix)
	}
	r.StopSignal = syscall.SIGTERM
	r.Record = func(n int) string {
		return fmt.Sprintf(`{"n":%d,"text":"record %d","time":%q}`, n, n, time.Now().UTC().Format(time.RFC3339Nano))
	}
	r.Bad = func(n int) string { return fmt.Sprintf(`{"n":%d,"text":"no end`, n) }
	move := func(to string) {
		r.Stop()
		prefix = to
		r.Restart()
	}
	r.Break = func() { move("/elsewhere") }
	r.Mend = func() { move("") }
	r.Stored = func() []int {
		r.request("GET", "/internal/force_flush", "")
		return numbers(t, []byte(r.request("GET", "/select/logsql/query?query=*", "")),
			func(line map[string]string) int {
				text := line[field]
				var whole struct{ N json.Number }
				if json.Unmarshal([]byte(text), &whole) == nil && whole.N != "" {
					text = whole.N.String()
				}
				n, err := strconv.Atoi(text)
				if err != nil {
					t.Errorf("%v in %v", err, line)
				}
				return n
			})
	}
	r.Start(t)
	return r
}
