//go:build servers

package destinations

import (
	"bytes"
	"net/http"
	"testing"

	"github.com/klauspost/compress/snappy"

	"github.com/weir-agent/weir/internal/test/receivertest"
	"github.com/weir-agent/weir/internal/test/testaddr"
)

// An SDK drops what gets 400, so weir must not be stricter than the Collector that it stands in for.
func TestTheOTLPSourceTakesWhatTheCollectorTakes(t *testing.T) {
	collector, weir := receivertest.Collector(t).Address, testaddr.Reserve(t)
	startPairWeir(t, t.TempDir(), "source.otlp.listen = ['"+weir+"']")
	takes := func(address, body string) bool {
		request, _ := http.NewRequestWithContext(t.Context(), "POST", "http://"+address+"/v1/logs",
			bytes.NewReader(snappy.Encode(nil, []byte(body))))
		request.Header = http.Header{"Content-Type": {"application/json"}, "Content-Encoding": {"snappy"}}
		request.Close = true
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		return response.StatusCode == http.StatusOK
	}
	taken := 0
	for _, entry := range []string{
		`{}`, `null`, `{"future":[[null]]}`, `{"body":null,"attributes":null}`, `{"attributes":[null]}`,
		`{"body":{"stringValue":"\ud83d"}}`, `{"body":{"stringValue":"\ude00\ud83d\n"}}`, "{\"severityText\":\"\xff\"}",
		`{"severityText":"a","severityText":"b"}`, `{"severity_text":"a","severityText":"b"}`,
		`{"body":{"stringValue":"a","intValue":1}}`, `{"body":{"stringValue":null}}`, `{"body":{"doubleValue":"NaN"}}`,
		`{"body":{"doubleValue":"+Inf"}}`, `{"body":{"doubleValue":"-inf"}}`, `{"body":{"intValue":"+01"}}`, `{"body":{"intValue":1.5}}`,
		`{"timeUnixNano":1790000000000000000}`, `{"timeUnixNano":""}`, `{"flags":"1"}`,
		`{"severityNumber":"SEVERITY_NUMBER_WARN"}`, `{"severityNumber":99}`, `{"traceId":"","spanId":""}`,
		`{"spanId":"00112233445566FF"}`, `{"spanId":"0011"}`,
	} {
		body := `{"resourceLogs":[{"scopeLogs":[{"logRecords":[` + entry + `]}]}]}`
		if !takes(collector, body) {
			continue
		}
		taken++
		if !takes(weir, body) {
			t.Errorf("only the Collector takes %s", entry)
		}
	}
	if taken == 0 {
		t.Error("the Collector takes nothing, so nothing was compared")
	}
}
