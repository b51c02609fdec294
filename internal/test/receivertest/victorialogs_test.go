package receivertest

import (
	"fmt"
	"net/url"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/sinks/httpsink"
	"github.com/weir-agent/weir/sinks/sinktest"
)

func (r *Receiver) wantEntries(query string, want int) {
	r.t.Helper()
	r.request("GET", "/internal/force_flush", "")
	found := r.request("GET", "/select/logsql/query?query="+url.QueryEscape(query), "")
	if got := strings.Count(found, "\n"); got != want {
		r.t.Errorf("%s finds %d entries, want %d: %.1000s", query, got, want, found)
	}
}

func (r *Receiver) victoriaSink(t *testing.T, query string) *httpsink.Sink {
	return sinktest.Open(t, httpsink.New, httpsink.Options{
		Preset: httpsink.PresetVictoriaLogs, URL: "http://" + r.Address + query,
	})
}

func TestVictoriaLogsKeepsTheFieldOfTheMessage(t *testing.T) {
	t.Parallel()
	r := VictoriaLogs(t)
	tooLargeToCopy := `{"message":"large ` + strings.Repeat("x", 200_000) + `"}`
	sinktest.DeliverAll(t, r.victoriaSink(t, ""),
		sinktest.BatchOf(`{"message":"paid"}`, `{"message":"","msg":"paid"}`, `{"line":"paid"}`, tooLargeToCopy))
	r.wantEntries("_msg:paid (message:paid or msg:paid or line:paid)", 3)
	r.wantEntries("_msg:large", 1)

	sinktest.DeliverAll(t, r.victoriaSink(t, "?_msg_field=_msg,message,msg,line"), sinktest.BatchOf(`{"message":"moved"}`))
	r.wantEntries(`_msg:moved message:""`, 1)
}

func TestVictoriaLogsDropsNothingAtItsLimits(t *testing.T) {
	t.Parallel()
	const month = 30 * 24 * time.Hour
	r := VictoriaLogs(t)
	past, future := time.Now().Add(-month), time.Now().Add(month)
	var wide strings.Builder
	for i := range 1100 {
		fmt.Fprintf(&wide, `,"f%d":1`, i)
	}
	beyond := podLines(time.Now(),
		fmt.Sprintf(`{"_msg":"beyond","_time":%q}`, past.Format(time.RFC3339)),
		fmt.Sprintf(`{"_msg":"beyond","_time":%q}`, future.Format(time.RFC3339)),
		`{"_msg":"beyond"`+wide.String()+`}`)

	s := r.victoriaSink(t, "")
	sinktest.DeliverAll(t, s, podLines(past, "expired"))
	r.wantEntries(fmt.Sprintf("expired weir_time:=%q", past.UTC().Format(time.RFC3339)), 1)
	for i, o := range s.Deliver(t.Context(), beyond) {
		if !o.Isolated {
			t.Errorf("record %d with the default limits: %+v", i, o)
		}
	}

	r.Stop()
	s = r.victoriaSink(t, "")
	if o := s.Deliver(t.Context(), beyond)[1]; !o.Unsent {
		t.Errorf("while the limits cannot be read: %+v", o)
	}
	withDefaults := r.Command
	r.Command = func() *exec.Cmd {
		cmd := withDefaults()
		cmd.Args = append(cmd.Args, "-retentionPeriod=2", "-futureRetention=1y", "-insert.maxFieldsPerLine=1500")
		return cmd
	}
	r.Restart()
	sinktest.DeliverAll(t, s, podLines(past, "retained"))
	sinktest.DeliverAll(t, s, beyond)
	r.wantEntries(`retained _time:2d offset 29d weir_time:""`, 1)
	r.wantEntries("beyond _time:[2000, 2200]", 3)
}
