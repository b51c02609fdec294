package httpsink

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/sinktest"
	"github.com/weir-agent/weir/wab/record"
)

// countingGate is a monitor that counts requests, and allows no retry.
type countingGate struct {
	sinks.Batch
	requests atomic.Int64
}

func (g *countingGate) AwaitRequest(context.Context) error {
	g.requests.Add(1)
	return nil
}

func (g *countingGate) AllowRetry() bool { return false }

func TestEveryRequestPassesTheGate(t *testing.T) {
	var arrived atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if arrived.Add(1) >= 3 {
			w.WriteHeader(http.StatusBadGateway)
		}
	}))
	defer server.Close()
	gate := new(countingGate)
	s := sinktest.Open(t, New, Options{URL: server.URL})
	s.Deliver(t.Context(), sinks.Batch{Records: make([]record.Record, 3), Serial: true, Monitor: gate})
	if arrived.Load() != 3 || gate.requests.Load() != 3 {
		t.Errorf("%d requests arrived and %d passed the gate, want 3", arrived.Load(), gate.requests.Load())
	}
}

func TestOnlyAnExplicitConcurrencyIsParallel(t *testing.T) {
	for o, want := range map[*Options]bool{
		{}: false, {Concurrency: 1}: false, {Concurrency: 64}: true, {Concurrency: 64, Format: FormatNDJSON}: false,
	} {
		o.URL = "http://127.0.0.1/"
		if got := sinks.AbilitiesOf(sinktest.Open(t, New, *o)).Parallel; got != want {
			t.Errorf("format %q with concurrency %d: Parallel is %v", o.Format, o.Concurrency, got)
		}
	}
}
