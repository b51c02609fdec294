//go:build servers

package destinations

import (
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/weir-agent/weir/internal/test/launch"
)

// realisticLines are shaped like the output of common programs. @ stands for the source, so that each is unique.
var realisticLines = []string{
	`listening on port 8080 (@)`,
	`{"level":30,"time":1767323045123,"pid":7,"hostname":"web-1","req":{"id":9007199254740993},"msg":"pino @"}`,
	`{"time_iso8601":"2026-01-02T03:04:05+01:00","host":"shop.example.com","status":200,"upstream_time":"","uri":"/@"}`,
	`{"message":"ECS @","container":{"id":"3f2a","name":"app"},"log":{"level":"info"},"tags":["a","b"]}`,
	`{"message": "paid @", "name": null, "price": 19.90, "ratio": 1.0, "note": "Zo\u00eb said \"<hi>\"\n"}`,
	`2026-01-02 03:04:05,123 WARNING shop.cart Größe 日本語	C:\temp @`,
	`{"order":"INV/7","type":"order.paid","message":"webhook @"}`,
	`{"message":"` + unwanted + ` @"}`,
}

// realisticExports has an OTLP request for each signal, with the kinds of values that an SDK sends.
var realisticExports = map[string]string{
	"logs": `{"resourceLogs":[{RESOURCE,"scopeLogs":[{"scope":{"name":"shop"},"logRecords":[
		{"timeUnixNano":"TIME","severityText":"INFO","severityNumber":9,"body":{"stringValue":"paid @"},ATTRIBUTES},
		{"timeUnixNano":"TIME","body":{"stringValue":"shipped @"},"traceId":"5b8efff798038103d269b633813fc60c"}]}]}]}`,
	"traces": `{"resourceSpans":[{RESOURCE,"scopeSpans":[{"spans":[{"name":"GET /@","kind":2,"status":{"code":2},
		"traceId":"5b8efff798038103d269b633813fc60c","spanId":"eee19b7ec3c1b174","startTimeUnixNano":"TIME",
		"endTimeUnixNano":"TIME",ATTRIBUTES,"events":[{"name":"retry","timeUnixNano":"TIME"}]}]}]}]}`,
	"metrics": `{"resourceMetrics":[{RESOURCE,"scopeMetrics":[{"metrics":[
		{"name":"orders.@","sum":{"isMonotonic":true,"aggregationTemporality":2,"dataPoints":[{"timeUnixNano":"TIME","asInt":"3"}]}},
		{"name":"load.@","gauge":{"dataPoints":[{"timeUnixNano":"TIME","asDouble":0.93}]}},
		{"name":"duration.@","histogram":{"aggregationTemporality":2,"dataPoints":[{"timeUnixNano":"TIME","count":"2","sum":3.0,
			"explicitBounds":[0.5,1.0,2.5],"bucketCounts":["0","1","1","0"]}]}}]}]}]}`,
}

func realisticExport(s pairSource, signal string) string {
	return strings.NewReplacer(
		"RESOURCE", `"resource":{"attributes":[{"key":"service.name","value":{"stringValue":"shop"}}]}`,
		"ATTRIBUTES", `"attributes":[{"key":"share","value":{"doubleValue":1.0}},{"key":"items","value":{"intValue":"2"}}]`,
		"TIME", fmt.Sprint(pairFrom.UnixNano()), "@", s.name, "\n", "", "\t", "",
	).Replace(realisticExports[signal])
}

func (r *releaseRig) lines(s pairSource) (lines []string) {
	for _, e := range pairEvents(s.name) {
		lines = append(lines, r.record(e))
	}
	takesJSON := r.sink.format == nil || strings.HasPrefix(lines[0], `{"message"`)
	if !takesJSON {
		return lines
	}
	for _, line := range realisticLines {
		lines = append(lines, strings.ReplaceAll(line, "@", s.name))
	}
	return lines
}

// sendRealisticInput returns when the source has stored its input.
func (r *releaseRig) sendRealisticInput(s pairSource) {
	lines := r.lines(s)
	switch {
	case s.kind == "":
		push := r.weir.Command("push")
		push.Stdin = strings.NewReader(strings.Join(lines, "\r\n"))
		r.storing = append(r.storing, exitFact("push", push))
	case s.kind == "file", s.kind == "weida":
		r.sendThroughFile(s, lines)
	case s.signal != "":
		r.request(s, "/v1/"+s.signal, realisticExport(s, s.signal))
	default:
		r.request(s, "/records", strings.Join(lines, "\n"))
	}
}

func (r *releaseRig) sendThroughFile(s pairSource, lines []string) {
	name := s.name + "/app.log"
	inContainer := s.kind == "weida" || strings.Contains(s.settings, "container = true")
	if inContainer {
		name = s.name + "/shop_cart_6f1c2a7e-0b1d-4c58-9a3e-5d2f8b7c4e10/app/0.log"
	}
	for i, line := range lines {
		at := pairFrom.Add(time.Duration(i) * time.Second).Format(time.RFC3339)
		if inContainer {
			lines[i] = at + " stdout F " + line
		} else if strings.Contains(s.settings, "record_start") {
			lines[i] = at + " ERROR\n\tat " + line
		}
	}
	before, err := r.weir.Admin.Status(r.Context())
	r.must(err)
	r.write(name, strings.Join(lines, "\n"))
	if s.kind == "weida" {
		files := r.section(pairSource{name: s.name, kind: "file", settings: pairContainers})
		edge := r.start(r.weir.Program, r.dir+"/edge-data", files+launch.EdgeSettings(pairHubURL(r.weir, r.addresses[s.name])))
		defer edge.Stop()
	}
	r.weir.AwaitStatus("the lines of "+s.name, func(st launch.Status) bool {
		return st.Shards[0].Appended >= before.Shards[0].Appended+int64(len(lines))
	})
}

// sendRequestsWithOneKey sends a request, its retry, and those of other stores that chose the same key.
func (r *releaseRig) sendRequestsWithOneKey(s pairSource) {
	storesRequests := s.kind == "http" && s.signal != ""
	if !storesRequests {
		return
	}
	for i, store := range []string{"1", "1", "2", "3"} {
		body := pairExport("logs", pairEvent{"one key " + s.name, "cart", pairFrom})
		trace := fmt.Sprintf("00-5b8efff798038103d269b633813fc60c-eee19b7ec3c1b17%d-01", i)
		r.request(s, "/v1/logs", body, "Idempotency-Key", "order-1", "X-Store-Id", store, "Traceparent", trace)
	}
}

func (r *releaseRig) request(s pairSource, path, body string, header ...string) {
	request, err := http.NewRequestWithContext(r.Context(), "POST", "http://"+r.addresses[s.name]+path, strings.NewReader(body))
	r.must(err)
	request.Close = true
	request.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(header); i += 2 {
		request.Header.Set(header[i], header[i+1])
	}
	response, err := http.DefaultClient.Do(request)
	r.must(err)
	response.Body.Close()
	r.storing = append(r.storing, fmt.Sprintf("status %d: %s at source %s", response.StatusCode, path, s.name))
}
