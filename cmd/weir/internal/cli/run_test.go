package cli

import (
	"strings"
	"testing"
)

// The daemon may get part of its sink's settings from flags, which the other commands do not see.
func TestOnlyCommandsThatDeliverCheckTheSink(t *testing.T) {
	for _, variable := range []string{"WEIR_SINK=http", "WEIR_SINK_HTTP_CONCURRENCY=x", "WEIR_SINK_URL=host:9092"} {
		t.Run(variable, func(t *testing.T) {
			name, value, _ := strings.Cut(variable, "=")
			t.Setenv(name, value)
			data, _ := dataDirWithLetter(t, "bad")
			for line, want := range map[string]int{
				"deadletter list": 0, "deadletter requeue --all": 0, "segment list": 0, "quarantine list": 0,
				"status": 1, "drain pause": 1, // no daemon is running
				"run": 2, "sink try": 2, "config check": 2,
			} {
				var out strings.Builder
				if got := Main(append(strings.Fields(line), "--data-dir", data), nil, &out, &out); got != want {
					t.Errorf("weir %s: exit status %d, want %d: %s", line, got, want, &out)
				}
			}
		})
	}
}
