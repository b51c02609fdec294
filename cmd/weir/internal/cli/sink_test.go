//go:build !nootlp

package cli

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	logs "go.opentelemetry.io/proto/slim/otlp/collector/logs/v1"
	"google.golang.org/protobuf/proto"
)

func TestAnOTLPSinkIsTriedWithALogRecord(t *testing.T) {
	bodies := make(chan string, 1)
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		message, _ := io.ReadAll(r.Body)
		var request logs.ExportLogsServiceRequest
		if err := proto.Unmarshal(message, &request); err != nil || r.URL.Path != "/v1/logs" {
			t.Errorf("%s: %v", r.URL, err)
			return
		}
		bodies <- request.ResourceLogs[0].ScopeLogs[0].LogRecords[0].Body.GetStringValue()
	}))
	defer receiver.Close()
	t.Setenv("WEIR_SINK_OTLP_PROTOCOL", "http/protobuf")
	t.Setenv("WEIR_SINK_OTLP_COMPRESSION", "none")
	for want, args := range map[string][]string{sampleText: nil, "a \"quoted\"\tline": {"a \"quoted\"\tline"}} {
		var out strings.Builder
		args = append([]string{"sink", "try", "--sink", "otlp", "--sink-url", receiver.URL}, args...)
		if status := Main(args, nil, &out, &out); status != 0 {
			t.Fatalf("exit status %d: %s", status, &out)
		}
		if got := <-bodies; got != want {
			t.Errorf("the receiver got the log record %q, want %q", got, want)
		}
	}
}
