package sqltest

import (
	"fmt"
	"testing"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// WantOrderKept checks that no row is stored after a record that fails, whoever rejects it. open returns a sink with
// Columns for an empty table in which n is unique. count returns the rows of that table.
func WantOrderKept(t *testing.T, open func(*testing.T) sinks.Sink, count func() int) {
	good := func(n int64) string { return fmt.Sprintf(`{"n":%d,"at":1790000000}`, n) }
	for name, bad := range map[string]string{
		"not UTF-8":        "\xff",
		"not JSON":         "text",
		"an invalid value": `{"n":3,"at":"now"}`,
		"out of range":     good(5_000_000_000),
		"a conflict":       good(1),
	} {
		t.Run(name, func(t *testing.T) {
			s := open(t)
			if !sinks.AbilitiesOf(s).KeepsOrder {
				t.Error("the sink does not declare KeepsOrder")
			}
			s.Deliver(t.Context(), sinktest.BatchOf(good(1))) // its duplicate can make the sink insert row by row
			b := sinktest.BatchOf(good(1), good(2), bad, good(4), "text", good(6))
			b.KeepOrder = true
			out := s.Deliver(t.Context(), b)
			if out[2].Verdict != sinks.Reject {
				t.Errorf("the bad record: %+v", out[2])
			}
			for _, o := range out[3:] {
				if o.Verdict == sinks.Delivered || o.Isolated {
					t.Errorf("a later record: %+v", o)
				}
			}
			want := 1
			if out[1].Verdict == sinks.Delivered {
				want = 2
			}
			if got := count(); got != want {
				t.Errorf("the table has %d rows, want %d", got, want)
			}
		})
	}
}
