package httpsink

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/weir-agent/weir/sinks/sinktest"
)

func TestTheLastValueOfARepeatedKeyIsSent(t *testing.T) {
	const repeating, other = `{"v":"app","n":1.50,"\u0076":"billing"}`, `{"v": {"v": 1}}`
	for preset, path := range map[string]string{PresetClickHouse: "/?query=x", PresetElasticsearch: "/logs"} {
		var sent atomic.Value
		e := newEndpoint(t, func(_ int, _ http.ResponseWriter, r *request) { sent.Store(string(r.body)) })
		b := sinktest.BatchOf(repeating, other)
		sinktest.Open(t, New, Options{URL: e.URL + path, Preset: preset}).Deliver(t.Context(), b)
		body, _ := sent.Load().(string)
		if !strings.Contains(body, `{"n":1.50,"\u0076":"billing"}`) || !strings.Contains(body, other) {
			t.Errorf("%s: %s", preset, body)
		}
		if string(b.Records[0].Payload) != repeating {
			t.Errorf("%s changed the caller's record", preset)
		}
	}
}
