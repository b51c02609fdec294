package cursorfile

import (
	"bytes"
	"slices"
	"testing"

	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab/record"
)

func at(index uint64) segfile.Position { return segfile.Position{Segment: 2, Index: index} }

func TestRoutesSurviveASaveWithAnyNumberOfRanges(t *testing.T) {
	for _, ranges := range []uint64{0, 1, 5000} {
		st := State{Next: at(1), Routes: []Route{{0, at(1)}, {2, at(70)}, {300, at(1 << 40)}}}
		for i := range ranges {
			st.Finished = append(st.Finished, Range{at(2*i + 2), at(2*i + 3)})
		}
		if got := saveAndLoad(t, st, st); !slices.Equal(got.Routes, st.Routes) || (len(got.Finished) > 0) != (ranges > 0) {
			t.Errorf("with %d ranges: got %v and %d ranges", ranges, got.Routes, len(got.Finished))
		}
		plain := State{Next: at(9)} // as an older release writes it
		if got := saveAndLoad(t, st, plain, plain); got.Routes != nil || got.Next != plain.Next {
			t.Errorf("routes outlive their slot: %+v", got)
		}
	}
}

// A position means nothing without the sources that it was reached with.
func TestSlotWithTornRoutesIsNotUsed(t *testing.T) {
	disk := vfstest.NewDisk()
	f := New(disk, "cursor", 7, 0)
	older, newer := State{Next: at(1), Routes: []Route{{1, at(1)}}}, State{Next: at(50), Routes: []Route{{5, at(99)}}}
	for _, st := range []State{older, newer} {
		if err := f.Save(st); err != nil {
			t.Fatal(err)
		}
	}
	b, _ := disk.Bytes("cursor")
	if err := disk.FlipBit("cursor", int64(bytes.Index(b, []byte{routesVersion, 3, 0, 5, 2, 99})+3), 1); err != nil {
		t.Fatal(err)
	}
	f = New(disk, "cursor", 7, 0)
	if got, err := f.Load(); err != nil || got.Next != older.Next {
		t.Errorf("got %+v, %v, want the older slot", got, err)
	}
}

func TestRerouteGoesBackOnlyForNewSources(t *testing.T) {
	st := State{}.Reroute(record.SetOf(0), at(1))
	st.Next, st.Finished = at(50), []Range{{at(60), at(70)}}
	if same := st.Reroute(record.SetOf(0), at(10)); same.Next != at(50) || same.Needs(0, at(65)) {
		t.Errorf("with the same source: %+v", same)
	}
	both := st.Reroute(record.SetOf(0, 1), at(10))
	if both.Next != at(10) || both.Needs(0, at(49)) || !both.Needs(0, at(50)) || !both.Needs(1, at(10)) ||
		!both.Needs(1, at(65)) || both.Needs(2, at(99)) {
		t.Errorf("with another source: %+v", both)
	}
	if back := both.Reroute(record.SetOf(0), at(10)); back.Next != at(50) {
		t.Errorf("without it again: %+v", back)
	}
}

// A slot keeps every source. If it is short of room, it forgets only how far some were received.
func TestAllSourcesFitIntoASlot(t *testing.T) {
	for step := range uint64(2) {
		st := State{Next: at(1), Marks: make([]segfile.Position, MaxMarks)}
		for n := range uint64(256) {
			st.Routes = append(st.Routes, Route{n, segfile.Position{Segment: 1 << 60, Index: 1<<40 + n*step}})
		}
		got := saveAndLoad(t, st, st, st)
		if !slices.EqualFunc(got.Routes, st.Routes, func(got, want Route) bool {
			return got == want || step > 0 && got == Route{Source: want.Source}
		}) {
			t.Errorf("got %v", got.Routes)
		}
		if n := len(encodeRoutes(nil, st.Routes)); step == 0 && n > 30 {
			t.Errorf("equal routes take %d bytes", n)
		}
	}
}
