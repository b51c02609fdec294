package otlp

import (
	"encoding/hex"
	"strings"
	"testing"

	trace "go.opentelemetry.io/proto/slim/otlp/collector/trace/v1"
	"google.golang.org/protobuf/proto"
)

func TestJSONBecomesProtobuf(t *testing.T) {
	const traceID, spanID = "5b8efff798038103d269b633813fc60c", "EEE19B7EC3C1B174"
	const text = `{"resourceSpans":[{"later":1,"scopeSpans":[{"spans":[{"traceId":"` + traceID + `","parentSpanId":"",` +
		`"kind":2,"startTimeUnixNano":"1544712660000000001","links":[{"spanId":"` + spanID + `"}]}]}]}]}`
	traces, _ := SignalOf("/otlp/v1/traces/")
	message, err := traces.FromJSON([]byte(text))
	var merged trace.ExportTraceServiceRequest
	if err != nil || traces.Check(message) != nil || proto.Unmarshal(append(message, message...), &merged) != nil {
		t.Fatal(err)
	}
	span := merged.ResourceSpans[1].ScopeSpans[0].Spans[0]
	if hex.EncodeToString(span.TraceId) != traceID ||
		!strings.EqualFold(hex.EncodeToString(span.Links[0].SpanId), spanID) ||
		span.StartTimeUnixNano != 1544712660000000001 {
		t.Errorf("got %v", span)
	}
	for _, id := range []string{spanID, "W47/95gDgQPSabYzgT/GDA==", traceID[1:], "z" + traceID[1:]} {
		if _, err := traces.FromJSON([]byte(strings.Replace(text, traceID, id, 1))); err == nil {
			t.Errorf("the trace id %s is accepted", id)
		}
	}
	for n := 1; n < len(message); n++ { // it would swallow the start of the next request
		if traces.Check(message[:n]) == nil {
			t.Errorf("the first %d of %d bytes pass", n, len(message))
		}
	}
	if logs, _ := SignalOf("/v1/logs"); logs.Check(message) == nil {
		t.Error("spans pass as logs")
	}
}
