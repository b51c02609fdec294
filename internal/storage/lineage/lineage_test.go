package lineage

import (
	"encoding/hex"
	"testing"

	"github.com/weir-agent/weir/wab/segfile"
)

func TestEachNumberBelongsToOneRun(t *testing.T) {
	stored := Append(nil, New([]segfile.Name{{Number: 7, Run: 0xb}, {Number: 3, Run: 0xa}, {Number: 4, Run: 0xa}}, 0xc))
	if got, want := hex.EncodeToString(stored), "0a00000004"+"0b00000003"+"0c000000"; got != want {
		t.Errorf("stored %s, want %s", got, want)
	}
	for number, owner := range map[uint64]uint64{1: 0xa, 4: 0xa, 5: 0xb, 7: 0xb, 8: 0xc, 1 << 60: 0xc} {
		for run := uint64(0xa); run <= 0xd; run++ {
			if got := Excludes(Parse(stored), segfile.Name{Number: number, Run: run}); got != (run != owner) {
				t.Errorf("segment %d of run %x: excluded is %t", number, run, got)
			}
		}
	}
	if Known(Parse(stored[:len(stored)-1])) {
		t.Error("a truncated lineage was accepted")
	}
}

func TestManyRunsExcludeNoOwnSegment(t *testing.T) {
	const stranger = 5000
	var found []segfile.Name
	for n := uint64(10); n < 200; n++ {
		found = append(found, segfile.Name{Number: n, Run: n})
		l := New(found, 1000)
		if len(l.spans) > maxSpans {
			t.Fatalf("%d runs take %d spans", len(found), len(l.spans))
		}
		for _, name := range found {
			if Excludes(l, name) {
				t.Fatalf("with %d runs, %+v is excluded", len(found), name)
			}
		}
		for _, number := range []uint64{1, n + 1} {
			if !Excludes(l, segfile.Name{Number: number, Run: stranger}) {
				t.Fatalf("with %d runs, any run may have segment %d", len(found), number)
			}
		}
	}
}
