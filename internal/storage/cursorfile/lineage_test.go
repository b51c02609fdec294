package cursorfile

import (
	"slices"
	"testing"

	"github.com/weir-agent/weir/internal/storage/lineage"
	"github.com/weir-agent/weir/internal/storage/segfile"
)

// A release without lineages overwrites the start of a slot, and leaves the rest.
func TestALineageDoesNotOutliveItsSlot(t *testing.T) {
	file := File{generation: 1}
	slot := file.appendSlot(nil, State{Lineage: lineage.New(lineage.Past{}, nil, 7)})
	if st, _, _ := file.parseSlot(slot); !lineage.Known(st.Lineage) {
		t.Fatal("the lineage was not stored")
	}
	file.generation += 2
	copy(slot, file.appendSlot(nil, State{}))
	if st, _, ok := file.parseSlot(slot); !ok || lineage.Known(st.Lineage) {
		t.Errorf("valid is %t, and the lineage %+v; want a valid slot without one", ok, st.Lineage)
	}
}

func TestALongPastDisplacesNoRange(t *testing.T) {
	const runs = 2000
	var long lineage.Lineage
	for n := uint64(1); n <= runs; n++ { // run n writes and confirms segment n
		long = lineage.New(lineage.Past{Lineage: long, Next: segfile.Position{Segment: n, Index: 1}}, nil, n)
	}
	at := func(index int) segfile.Position { return segfile.Position{Segment: runs, Index: uint64(index)} }
	for ranges, remembered := range map[int]uint64{0: 750, 1000: 350, 1800: 64} {
		saved := State{Next: at(1), Lineage: long}
		for i := range ranges {
			saved.Finished = append(saved.Finished, Range{From: at(2*i + 2), To: at(2*i + 3)})
		}
		var file File
		slot := file.appendSlot(nil, saved)
		st, _, _ := file.parseSlot(slot)
		if len(slot) > slotBytes || !slices.Equal(st.Finished, saved.Finished) {
			t.Errorf("the slot has %d bytes, and %d of %d ranges", len(slot), len(st.Finished), ranges)
		}
		if oldest := runs + 1 - remembered; !lineage.Includes(st.Lineage, segfile.Name{Number: oldest, Run: oldest}) {
			t.Errorf("beside %d ranges, the lineage has fewer than %d runs", ranges, remembered)
		}
	}
}
