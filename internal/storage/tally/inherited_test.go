package tally

import (
	"testing"

	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/wab/record"
)

func TestAnInheritedRecordIsForgottenOnceItMayHaveLeftUndelivered(t *testing.T) {
	pos := segfile.Position{Segment: 1, Index: 5}
	later := segfile.Position{Segment: 2, Index: 1}
	letter := Ranges{Run(pos, 1)}
	for name, c := range map[string]struct {
		change func(*Tally)
		want   bool
	}{
		"nothing happens":    {func(*Tally) {}, true},
		"a source is gained": {func(t *Tally) { t.Reroute(record.SetOf(0), record.SetOf(0, 1), later) }, true},
		"a source is lost":   {func(t *Tally) { t.Reroute(record.SetOf(0, 1), record.SetOf(1), later) }, false},
		"it moves on":        {func(t *Tally) { t.Add(Outcome{Kind: Moved, Ranges: letter}, 0) }, false},
		"letters are lost":   {func(t *Tally) { t.Restart(later) }, false},
	} {
		tally := Tally{From: later}
		tally.Add(Outcome{Kind: Inherited, Ranges: letter}, 0)
		c.change(&tally)
		if got := tally.HasInherited(pos); got != c.want {
			t.Errorf("%s: it counts as inherited: %t", name, got)
		}
	}
}

func TestInheritedRecordsDisplaceNoLoss(t *testing.T) {
	var tally Tally
	lost := segfile.Position{Segment: 1, Index: 1}
	tally.Add(Outcome{Kind: Dropped, Ranges: Ranges{Run(lost, 1)}}, 0)
	for segment := range uint64(2 * maxSpans) {
		tally.Add(Outcome{Kind: Inherited, Ranges: Ranges{Run(segfile.Position{Segment: segment + 2, Index: 1}, 1)}}, 0)
	}
	if span, _ := tally.SpanAt(lost); span.Kind != Dropped || len(tally.Spans) != maxSpans {
		t.Errorf("the spans are %+v", tally.Spans)
	}
}
