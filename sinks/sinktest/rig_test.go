package sinktest

import (
	"context"
	"testing"

	"github.com/weir-agent/weir/sinks"
)

// recorder counts calls to Errorf.
type recorder struct {
	testing.TB
	faults int
}

func (r *recorder) Helper()               {}
func (r *recorder) Errorf(string, ...any) { r.faults++ }

// Sink tests rely on WantOnce to detect missing, changed, unexpected and duplicate records.
func TestWantOnce(t *testing.T) {
	b := BatchOf("a", "b")
	a := Stored{b.Records[0].ID.String(), "a"}
	second := Stored{b.Records[1].ID.String(), "b"}
	for name, tc := range map[string]struct {
		got    []Stored
		faults int
	}{
		"all":         {[]Stored{second, a}, 0},
		"missing":     {[]Stored{a}, 1},
		"changed":     {[]Stored{a, {second.ID, "c"}}, 2}, // one missing, one unexpected
		"unexpected":  {[]Stored{a, second, {"x", "x"}}, 1},
		"twice":       {[]Stored{a, second, a}, 1},
		"none":        {nil, 2},
		"swapped ids": {[]Stored{{second.ID, "a"}, {a.ID, "b"}}, 3},
	} {
		r := &recorder{TB: t}
		WantOnce(r, tc.got, b)
		if r.faults != tc.faults {
			t.Errorf("%s: %d faults, want %d", name, r.faults, tc.faults)
		}
	}
}

// half is a sink that accepts and stores every other record of each attempt.
type half struct{ got []Stored }

func (h *half) Deliver(_ context.Context, b sinks.Batch) []sinks.Outcome {
	out := make([]sinks.Outcome, len(b.Records))
	for i, r := range b.Records {
		out[i].Verdict = sinks.Retry
		if i%2 == 0 {
			out[i].Verdict = sinks.Delivered
			h.got = append(h.got, Stored{r.ID.String(), string(r.Payload)})
		}
	}
	return out
}

func (h *half) Close() error { return nil }

// DeliverAll resends only the failed records until all are delivered.
func TestDeliverAll(t *testing.T) {
	s, b := &half{}, Batch("b", 8)
	if n := DeliverAll(t, s, b); n != 4 {
		t.Errorf("%d attempts, want 4", n)
	}
	WantOnce(t, s.got, b)
	if len(b.Records) != 8 {
		t.Error("DeliverAll modified the caller's batch")
	}
}
