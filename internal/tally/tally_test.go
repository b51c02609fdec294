package tally

import (
	"math"
	"reflect"
	"slices"
	"testing"

	"github.com/weir-agent/weir/wab/cursorfile"
	"github.com/weir-agent/weir/wab/segfile"
	"github.com/weir-agent/weir/wab/vfs/vfstest"
)

func at(index uint64) segfile.Position {
	return segfile.Position{Segment: math.MaxUint64 >> 2, Index: index}
}

// However many losses there are, the tally fits into a cursor, and no lost record passes for delivered.
func TestAFullTallyForgetsDetailsButNoLoss(t *testing.T) {
	var full Tally
	lost := func(n uint64) segfile.Position { return at(math.MaxUint32 - 1000 + 2*n) }
	for n := range uint64(300) {
		full.Add(Outcome{Kind: Expired + Kind(n%4), Records: 1 << 50, Ranges: Ranges{Run(lost(n), 1)}}, 1<<33)
		full.AddRun(math.MaxUint64 - n)
	}
	file := cursorfile.New(vfstest.NewDisk(), "cursor", 1, 0)
	if err := file.Save(cursorfile.State{Note: full.Note()}); err != nil {
		t.Fatal(err)
	}
	cursor, err := file.Load()
	if got, ok := Of(cursor); err != nil || !ok || !reflect.DeepEqual(got, full) {
		t.Fatalf("got %+v, %v", got, err)
	}
	for n := range uint64(300) {
		span, ok := full.SpanAt(lost(n))
		if recent := n > 300-maxSpans; !ok || recent && span.Kind != Expired+Kind(n%4) {
			t.Errorf("loss %d has the span %+v", n, span)
		}
	}
}

func TestATallyKnowsNothingOfWhatItsCursorDidWithoutIt(t *testing.T) {
	note := (&Tally{At: at(5)}).Note()
	note.Stale = true
	got, _ := Of(cursorfile.State{Next: at(9), Note: note})
	if want := (Ranges{Run(at(5), 4)}); got.Gaps != 1 || !slices.Equal(got.Ranges(Mixed), want) {
		t.Errorf("got %+v", got)
	}
	for n := range len(note.Data) {
		got, ok := Of(cursorfile.State{Next: at(9), Note: cursorfile.Note{Data: note.Data[:n]}})
		if ok || got.From != at(9) {
			t.Errorf("the first %d bytes give %+v", n, got)
		}
	}
}
