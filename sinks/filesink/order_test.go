package filesink

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/sinktest"
)

func TestNoLineFollowsARejectedRecordInAnOrderedBatch(t *testing.T) {
	path := filepath.Join(t.TempDir(), "out")
	s := sinktest.Open(t, New, Options{Path: path, Format: FormatLines})
	if !sinks.AbilitiesOf(s).KeepsOrder {
		t.Error("the sink does not declare KeepsOrder")
	}
	b := sinktest.BatchOf("a", "b\nb", "c", "d\nd")
	b.KeepOrder = true
	out := s.Deliver(t.Context(), b)
	if out[0].Verdict != sinks.Delivered || !out[1].Isolated || !out[2].Unsent || !out[3].Unsent {
		t.Errorf("outcomes: %+v", out)
	}
	if got, err := os.ReadFile(path); string(got) != "a\n" {
		t.Errorf("the file has %q: %v", got, err)
	}
}
