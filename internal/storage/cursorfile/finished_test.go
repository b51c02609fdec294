package cursorfile

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/test/vfstest"
)

func saveAndLoad(t rapid.TB, states ...State) State {
	disk := vfstest.NewDisk()
	f := New(disk, "cursor", 7, 0)
	for _, st := range states {
		if err := f.Save(st); err != nil {
			t.Fatal(err)
		}
	}
	f = New(disk, "cursor", 7, 0)
	st, err := f.Load()
	if err != nil || f.Damaged() {
		t.Fatalf("Load: %v, damaged: %v", err, f.Damaged())
	}
	return st
}

// What is loaded is a prefix of what was saved, so a record is never finished by mistake.
func TestFinishedRangesSurviveASave(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		at := segfile.Position{Segment: 3, Index: 9}
		step := func() segfile.Position {
			if n := rapid.Uint64Range(1, 1<<20).Draw(t, "step"); n%7 == 0 {
				at = segfile.Position{Segment: at.Segment + n%50 + 1, Index: n}
			} else {
				at.Index += n
			}
			return at
		}
		st := State{Next: at, Marks: make([]segfile.Position, rapid.IntRange(0, MaxMarks).Draw(t, "marks"))}
		for range rapid.IntRange(0, 2000).Draw(t, "ranges") {
			st.Finished = append(st.Finished, Range{From: step(), To: step()})
		}
		got := saveAndLoad(t, st).Finished
		if len(got) < min(len(st.Finished), 300) || !slices.Equal(got, st.Finished[:len(got)]) {
			t.Fatalf("saved %d ranges and loaded %d, or other ones", len(st.Finished), len(got))
		}
	})
}

func TestRangesOfAnEarlierSaveAreNotLoaded(t *testing.T) {
	at := func(i uint64) segfile.Position { return segfile.Position{Segment: 1, Index: i} }
	with := State{Next: at(1), Finished: []Range{{From: at(5), To: at(6)}}}
	without := State{Next: at(2)} // the old bytes, read from here, would finish record 6
	if got := saveAndLoad(t, with, with, without, without); got.Next != at(2) || got.Finished != nil {
		t.Errorf("loaded %+v", got)
	}
}

func TestDamagedRangesLeaveTheCursor(t *testing.T) {
	at := func(i uint64) segfile.Position { return segfile.Position{Segment: 1, Index: i} }
	f := New(nil, "cursor", 7, 0)
	slot := f.appendSlot(nil, State{Next: at(1), Finished: []Range{{From: at(5), To: at(6)}}})
	for i := fixedBytes + 4; i < len(slot); i++ {
		bad := slices.Clone(slot)
		bad[i] ^= 4
		if st, _, ok := f.parseSlot(bad); !ok || st.Next != at(1) || st.Finished != nil {
			t.Errorf("byte %d: %+v, %v", i, st, ok)
		}
	}
}
