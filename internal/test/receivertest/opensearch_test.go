package receivertest

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/format/opening"
	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/httpsink"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// podLines returns lines that the pod cart wrote at that time.
func podLines(at time.Time, lines ...string) sinks.Batch {
	b := sinktest.BatchOf(lines...)
	for i := range b.Records {
		b.Records[i].Details = fmt.Appendf(nil,
			`{"time":%q,"file":"/0.log","stream":"stdout","namespace":"shop","pod":"cart","container":"app"}`,
			at.Format(time.RFC3339))
	}
	return b
}

func (r *Receiver) wantHits(t *testing.T, index, query string, want int) {
	t.Helper()
	r.request("POST", "/"+index+"/_refresh", "")
	answer := r.request("GET", "/"+index+"/_count?q="+url.QueryEscape(query), "")
	if got := values[struct{ Count int }](t, []byte(answer))[0].Count; got != want {
		t.Errorf("%s finds %d documents, want %d: %s", query, got, want, r.request("GET", "/"+index+"/_search", ""))
	}
}

func TestAddedFieldsCostNoRecordInOpenSearch(t *testing.T) {
	testtier.Full(t)
	t.Parallel()
	r := OpenSearch(t)
	open := func(t *testing.T, index, added string) sinks.Sink {
		return sinktest.Open(t, httpsink.New, httpsink.Options{
			Preset: httpsink.PresetElasticsearch, URL: "http://" + r.Address + "/" + index, AddedFields: added,
			IDField: "weir_id",
		})
	}
	conflicting := []string{
		"ready", `{"host":"shop.example.com"}`, `{"pod":{"name":"a"},"container":{"id":1},"namespace":{"a":1}}`,
		`{"file":{"size":1},"stream.id":1}`, `{"n":1}`, `{"message":{"a":1}}`, `{"@timestamp":"Sep 21"}`, `{"weir":1}`,
	}
	reversed := slices.Clone(conflicting)
	slices.Reverse(reversed)
	plain := []string{"ready", `{"message":"paid"}`}
	const (
		strict = `"dynamic":"strict","properties":{"message":{"type":"text"}`
		named  = `{"properties":{"name":{"type":"keyword"}}}`
		origin = `,"@timestamp":{"type":"date"},"pod":{"type":"keyword"},"weir_id":{"type":"keyword"}}`
	)
	for _, c := range []struct {
		index, mapping, added string
		lines                 []string
		query                 string
		hits                  int
	}{
		{"dynamic", "", "", conflicting, "weir.pod:cart AND @timestamp:*", 8},
		{"moved", "", "", conflicting, "weir.original:(message OR Sep OR weir)", 3},
		{"reversed", "", "", reversed[1:], "weir.pod:cart", 7},
		{"taken", "", "", []string{`{"weir":1}`, "ready"}, "message:ready AND @timestamp:*", 1},
		{"ecs", `"properties":{"container":` + named + `,"file":` + named + `,"host":` + named + `}`, "", plain, "host.name:*", 1},
		{"strict", strict + "}", "", plain, "message:*", 2},
		{"strict-with-origin", strict + origin, "", plain, "pod:cart AND @timestamp:* AND weir_id:*", 2},
		{"flat", "", "flat", plain, "pod:cart AND NOT weir.pod:*", 2},
		{"flat-ecs", `"properties":{"container":` + named + `}`, "flat", plain, "pod:cart", 2},
		{"none", "", "none", plain, "pod:* OR weir.pod:* OR @timestamp:*", 0},
	} {
		t.Run(c.index, func(t *testing.T) {
			r.request("PUT", "/"+c.index, `{"mappings":{`+c.mapping+`}}`)
			s := open(t, c.index, c.added)
			for range 2 { // a resend adds nothing
				sinktest.DeliverAll(t, s, podLines(time.Now(), c.lines...))
			}
			r.wantHits(t, c.index, "*:*", len(c.lines))
			r.wantHits(t, c.index, c.query, c.hits)
		})
	}
	t.Run("an index of version 1.2.0 keeps its fields", func(t *testing.T) {
		r.request("PUT", "/upgraded", "")
		sinktest.DeliverAll(t, open(t, "upgraded", "flat"), podLines(time.Now(), "before"))
		sinktest.DeliverAll(t, open(t, "upgraded", ""), podLines(time.Now(), "after"))
		r.wantHits(t, "upgraded", "pod:cart AND container:app AND namespace:shop AND host.name:* AND file:* AND stream:*", 2)
	})
	t.Run("a bad record keeps its own reason", func(t *testing.T) {
		r.request("PUT", "/_index_template/events", `{"index_patterns":["events"],"data_stream":{}}`)
		r.request("PUT", "/_data_stream/events", "")
		for _, index := range []string{"events", "records"} {
			out := open(t, index, "").Deliver(t.Context(), podLines(time.Now(), r.Record(1), r.Bad(2)))
			if out[0].Verdict != sinks.Delivered || !out[1].Isolated || !strings.Contains(out[1].Reason, "[n]") {
				t.Errorf("%s: %+v", index, out)
			}
		}
	})
	t.Run("doubles stay doubles under the same ids", func(t *testing.T) {
		r.request("PUT", "/metrics", "")
		request, _ := storedhttp.Encode(&storedhttp.Request{
			Method: "POST", Target: "/v1/metrics", Header: http.Header{"Content-Type": {"application/json"}},
			Body: []byte(`{"resourceMetrics":[{"scopeMetrics":[{"metrics":[
			{"sum":{"dataPoints":[{"asDouble":"NaN"},{"asInt":"0","attributes":[{"key":"a","value":{"doubleValue":1}}]}]}},
			{"gauge":{"dataPoints":[{"asDouble":0.93,"attributes":[{"key":"a","value":{"doubleValue":0.5}}]}]}},
			{"histogram":{"dataPoints":[{"explicitBounds":[0.5,1,2.5,1e21],"sum":"Infinity"}]}}]}]}]}`),
		})
		b := sinktest.BatchOf(string(request))
		table := opening.NewTable(0, []opening.Route{{Source: "otlp", Form: opening.Request}})
		sinktest.DeliverAll(t, table.Wrap(open(t, "metrics", "")), b)
		r.wantHits(t, "metrics", "value:[0.9 TO 0.95] AND attributes.a:[0.4 TO 0.6]", 1)
		var ids []string
		for item := range opening.ItemCoordinates(b.Records[0]) {
			ids = append(ids, fmt.Sprintf("_id:%q", item.ID))
		}
		r.wantHits(t, "metrics", strings.Join(ids, " OR "), 4)
	})
}
