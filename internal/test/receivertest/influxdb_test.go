package receivertest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/httpsink"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// The points have no timestamps, and lines that could swallow their neighbors stand between them.
func TestInfluxDBKeepsEveryPoint(t *testing.T) {
	t.Parallel()
	r := InfluxDB(t)
	s := sinktest.Open(t, httpsink.New, httpsink.Options{
		Preset: httpsink.PresetInfluxDB, URL: "http://" + r.Address + "?db=records",
	})
	var lines, texts []string
	for i, text := range append(sinktest.Hostile(), strings.Fields(strings.Repeat("same ", 1000))...) {
		if utf8.ValidString(text) && !strings.ContainsAny(text, "\r\n") && len(text) < 1000 {
			lines = append(lines, `m text="`+strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(text)+`"`,
				[]string{`m text="open`, `m n=1\`, `# m n=1`}[i%3])
			texts = append(texts, text)
		}
	}
	b := sinktest.BatchOf(lines...)
	for range 2 { // a resend adds nothing
		for i, o := range s.Deliver(t.Context(), b) {
			if (o.Verdict == sinks.Delivered) != (i%2 == 0) || o.Isolated != (i%2 == 1) {
				t.Fatalf("%q: %+v", lines[i], o)
			}
		}
	}
	r.Kill()
	r.Restart()
	points := values[struct {
		Results []struct {
			Series []struct{ Values [][2]string }
		}
	}](t, []byte(r.request("POST", "/query?db=records&q=SELECT+text+FROM+m", "")))[0].Results[0].Series[0].Values
	t.Logf("delivered %d, stored %d", len(texts), len(points))
	if len(points) != len(texts) {
		t.FailNow()
	}
	for i, p := range points {
		if p[1] != texts[i] {
			t.Errorf("stored %q, want %q", p[1], texts[i])
		}
	}
}

// After a long outage, the oldest points of the backlog are beyond the retention policy.
func TestInfluxDBGetsFreshPointsBehindExpiredOnes(t *testing.T) {
	t.Parallel()
	const expired, fresh = 9000, 1000
	r := InfluxDB(t)
	r.request("POST", "/query?q=ALTER+RETENTION+POLICY+autogen+ON+records+DURATION+1d+SHARD+DURATION+1h", "")
	r.Stop()
	d := startWeir(t, documented(t, "InfluxDB"), r.Address)
	p := weir.NewProducer(weir.ProducerOptions{Path: d.Socket})
	old := time.Now().Add(-48 * time.Hour).UnixNano()
	for n := range expired {
		d.push(p, n, fmt.Sprintf("orders,shop=a n=%di %d", n, old+int64(n)), true)
	}
	for n := expired; n < expired+fresh; n++ {
		d.push(p, n, r.Record(n), false)
	}
	if err := p.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	r.Restart()
	d.await("the fresh points", func(st launch.Status) bool { return st.Shards[0].Drain.Delivered >= fresh })
	if got := r.Stored(); len(got) != fresh || slices.Min(got) != expired {
		t.Errorf("InfluxDB has %d points, want the %d fresh ones", len(got), fresh)
	}
}
