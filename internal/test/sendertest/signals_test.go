package sendertest

import (
	"slices"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/launch"
)

// The Collector has no pipeline for traces, so every other request gets 404.
func TestASignalThatTheCollectorLacksStopsNoOther(t *testing.T) {
	const count = 30
	for name, s := range map[string]sender{"replayed": {}, "OTLP sink": {otlp: "http/protobuf"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			to := otlpCollector(t)
			d, at := s.startWeir(t, "http://"+to.Address)
			if err := script("testdata/otel_signals.py")(t, at, count); err != nil {
				t.Fatal(err)
			}
			d.AwaitProgress("the log records", 10*time.Millisecond, func(st launch.Status) bool {
				return st.Shards[0].Drain.Delivered >= count
			})
			if got := to.events(); len(slices.Compact(slices.Sorted(slices.Values(got)))) != count {
				t.Errorf("the Collector has the log records %v, want all %d", got, count)
			}
			d.AwaitStatus("the spans to be kept", func(st launch.Status) bool { return st.Backlog+st.Dead.Records >= count })
		})
	}
}
