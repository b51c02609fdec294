package receivertest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/sinks/sinktest"
)

const collectorConfig = `
receivers:
  otlp:
    protocols:
      %s:
        endpoint: %s
exporters:
  file:
    path: %s
    append: true
service:
  pipelines:
    %s:
      receivers: [otlp]
      exporters: [file]
`

// Collector runs an OpenTelemetry Collector that writes logs to a file. Each record is a JSON
// export request. It returns 400 for a request it cannot decode, and 404 if it has no logs
// pipeline. It stores duplicates. It buffers the last second of records in memory, so tests stop it
// gracefully instead of killing it.
func Collector(t testing.TB) *Receiver { return collector(t, "http") }

// GRPCCollector is like Collector, and takes gRPC instead of HTTP.
func GRPCCollector(t testing.TB) *Receiver { return collector(t, "grpc") }

func collector(t testing.TB, protocol string) *Receiver {
	t.Helper()
	program := sinktest.Program(t, "otlp-collector", install)
	r := newReceiver(t)
	out := filepath.Join(r.dir, "logs.jsonl")
	configure := func(pipeline string) string {
		return r.write("config.yaml", fmt.Sprintf(collectorConfig, protocol, r.Address, out, pipeline))
	}
	config := configure("logs")
	r.Command = func() *exec.Cmd { return exec.Command(program, "--config", config) }
	record := func(body string) string {
		return `{"resourceLogs":[{"scopeLogs":[{"logRecords":[{"body":` + body + `}]}]}]}`
	}
	r.Record = func(n int) string { return record(fmt.Sprintf(`{"intValue":"%d"}`, n)) }
	r.Bad = func(n int) string { return record(fmt.Sprintf(`{"stringValue":%d}`, n)) }
	restart := func(pipeline string) {
		r.Stop()
		configure(pipeline)
		r.Restart()
	}
	r.Break = func() { restart("traces") }
	r.Mend = func() { restart("logs") }
	r.StopSignal = syscall.SIGTERM
	r.Stored = func() []int {
		r.Stop() // flushes its buffer
		defer r.Restart()
		text, err := os.ReadFile(out)
		if err != nil {
			t.Fatal(err)
		}
		var all []int
		for _, one := range values[exported](t, text) {
			all = append(all, one.numbers()...)
		}
		return all
	}
	r.Start(t)
	return r
}

// exported is an export request, as the Collector writes it.
type exported struct {
	ResourceLogs []struct {
		ScopeLogs []struct {
			LogRecords []struct {
				Body struct {
					IntValue int `json:",string"`
				}
			}
		}
	}
}

func (e exported) numbers() (all []int) {
	for _, resource := range e.ResourceLogs {
		for _, scope := range resource.ScopeLogs {
			for _, r := range scope.LogRecords {
				all = append(all, r.Body.IntValue)
			}
		}
	}
	return all
}
