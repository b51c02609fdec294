package lineage

import (
	"encoding/hex"
	"math"
	"testing"

	"github.com/weir-agent/weir/internal/storage/segfile"
)

func sealed(number, run uint64) Segment {
	return Segment{Name: segfile.Name{Number: number, Run: run, Suffix: segfile.SealedSuffix}}
}

func TestEachNumberBelongsToOneRun(t *testing.T) {
	active := Segment{Name: segfile.Name{Number: 7, Run: 0xb, Suffix: segfile.ActiveSuffix}, Records: 9}
	stored := Append(nil, New(Past{}, []Segment{active, sealed(3, 0xa), sealed(4, 0xa)}, 0xc), math.MaxInt)
	want := "0a00000004" + "ffffffff02" + "0b00000001" + "0900000000" + "0c000000"
	if got := hex.EncodeToString(stored); got != want {
		t.Errorf("stored %s, want %s", got, want)
	}
	const nobody = 0
	for number, owner := range map[uint64]uint64{1: 0xa, 4: 0xa, 5: nobody, 7: 0xb, 8: 0xc, 1 << 60: 0xc} {
		for run := uint64(0xa); run <= 0xd; run++ {
			name := segfile.Name{Number: number, Run: run}
			if got := Excludes(Parse(stored), name); got != (run != owner) {
				t.Errorf("segment %d of run %x: excluded is %t", number, run, got)
			}
			records, ok := KnownRecords(Parse(stored), name)
			if ok != (number == 7 && run == 0xb) || ok && records != 9 {
				t.Errorf("segment %d of run %x: known records are %d, %t", number, run, records, ok)
			}
		}
	}
	if Known(Parse(stored[:len(stored)-1])) {
		t.Error("a truncated lineage was accepted")
	}
}

const stranger = 5000

func TestManyRunsExcludeNoOwnSegment(t *testing.T) {
	var found []Segment
	for n := uint64(10); n < 400; n += 2 {
		found = append(found, sealed(n, n))
		l := Parse(Append(nil, New(Past{}, found, 1000), 0))
		if len(l.spans) > liveSpans {
			t.Fatalf("%d runs take %d spans", len(found), len(l.spans))
		}
		for _, segment := range found {
			if Excludes(l, segment.Name) {
				t.Fatalf("with %d runs, %+v is excluded", len(found), segment)
			}
			if len(found) < 32 && !Excludes(l, segfile.Name{Number: segment.Number, Run: stranger}) {
				t.Fatalf("with %d runs, any run may have segment %d", len(found), segment.Number)
			}
		}
		for _, number := range []uint64{1, n + 1} {
			if !Excludes(l, segfile.Name{Number: number, Run: stranger}) {
				t.Fatalf("with %d runs, any run may have segment %d", len(found), number)
			}
		}
		confirmed := New(Past{Lineage: l, Next: segfile.Position{Segment: n + 1, Index: 1}}, nil, 1001)
		for number := range n + 1 {
			if !Excludes(confirmed, segfile.Name{Number: number, Run: stranger}) {
				t.Fatalf("after %d runs are confirmed, any run may have segment %d", len(found), number)
			}
		}
	}
}

func TestThePastGivesWayOldestFirst(t *testing.T) {
	const runs = 1000
	var l Lineage
	for n := uint64(1); n <= runs; n++ { // run n writes and confirms segment n
		l = New(Past{Lineage: l, Next: segfile.Position{Segment: n, Index: 1}}, nil, n)
	}
	for room, remembered := range map[int]uint64{0: liveSpans, 1000: 199, math.MaxInt: runs} {
		stored := Append(nil, l, room)
		if room > 0 && len(stored) > room {
			t.Errorf("%d bytes in a room of %d", len(stored), room)
		}
		kept := Parse(stored)
		for n := uint64(1); n <= runs; n++ {
			if got, want := Excludes(kept, segfile.Name{Number: n, Run: n}), n <= runs-remembered; got != want {
				t.Fatalf("room %d, segment %d: excluded is %t", room, n, got)
			}
			if !Excludes(kept, segfile.Name{Number: n, Run: stranger}) {
				t.Fatalf("room %d: any run may have segment %d", room, n)
			}
		}
	}
}
