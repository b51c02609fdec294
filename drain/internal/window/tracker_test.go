package window

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/weir-agent/weir/drain/internal/source"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

func at(index int) wab.Position { return wab.Position{Segment: 1, Index: uint64(index)} }

// run returns n records from that index on.
func run(from, n int) (l source.List) {
	for i := from; i < from+n; i++ {
		r := record.Record{Payload: []byte("x")}
		r.Index = uint64(i)
		l.Records = append(l.Records, r)
		l.Spans = append(l.Spans, wab.Range{From: at(i), To: at(i + 1)})
	}
	return l
}

func push(t *Tracker, records source.List, saveEnd bool) *Batch {
	b := NewBatch(source.Batch{List: records, End: records.Extent().To, Skipped: 2})
	b.Retain()
	t.Push(b, saveEnd)
	return b
}

func TestTheCursorStopsAtTheFirstHoleAndEverythingCountsOnce(t *testing.T) {
	const n = 50
	for seed := range uint64(20) {
		tracker := NewTracker(source.Checkpoint{Cursor: at(0)}, nil)
		for i := range n {
			push(tracker, run(i, 1), false)
		}
		acked := make([]bool, n+1)
		var outcomes, batches, skipped uint64
		for _, i := range rand.New(rand.NewPCG(seed, 0)).Perm(n) {
			acked[i] = true
			tracker.Ack(tally.Accepted, run(i, 1))
			p, _ := tracker.Commit()
			if want := at(slices.Index(acked, false)); p.Cursor != want {
				t.Fatalf("seed %d: the cursor is at %v, want %v", seed, p.Cursor, want)
			}
			outcomes += uint64(len(p.Outcomes))
			batches += p.Batches
			skipped += p.Skipped
		}
		if _, changed := tracker.Commit(); changed || outcomes != n || batches != n || skipped != 2*n || tracker.Holes() > 0 {
			t.Errorf("seed %d: %d outcomes, %d batches, %d skipped: %+v", seed, outcomes, batches, skipped, tracker)
		}
	}
}

func TestAProbeDoesNotTakeTheCursorPastTheReader(t *testing.T) {
	tracker := NewTracker(source.Checkpoint{Cursor: at(0)}, nil)
	push(tracker, run(0, 2), false)
	tracker.Ack(tally.Accepted, run(0, 3))
	if p, _ := tracker.Commit(); p.Cursor != at(2) {
		t.Errorf("the cursor is at %v", p.Cursor)
	}
	wantIndexes(t, tracker.DropAcked(run(2, 2)), 3)
}

func TestBoundariesStayWithinWhatTheCursorStores(t *testing.T) {
	tracker := NewTracker(source.Checkpoint{Cursor: at(0)}, nil)
	for i := range 3 * wab.MaxMarks {
		b := push(tracker, run(i, 1), false)
		if fails := i == 0 || i == 10; !fails {
			b.Release()
			tracker.Ack(tally.Accepted, run(i, 1))
		}
		tracker.Commit()
	}
	got := tracker.Boundaries()
	if len(got) > wab.MaxMarks || !slices.Equal(got[:3], []wab.Position{at(1), at(10), at(11)}) {
		t.Errorf("got %v", got)
	}
}

func TestASaveCoversOnlyEarlierBatches(t *testing.T) {
	tracker := NewTracker(source.Checkpoint{Cursor: at(0)}, nil)
	earlier := push(tracker, run(0, 1), true)
	done, _ := tracker.BeginSave()
	later := push(tracker, run(1, 1), true)
	if _, second := tracker.BeginSave(); second || !earlier.Unsaved() {
		t.Error("the save counts before it is done")
	}
	done()
	if _, second := tracker.BeginSave(); !second || earlier.Unsaved() || !later.Unsaved() {
		t.Errorf("another save: %v; unsaved: %v and %v", second, earlier.Unsaved(), later.Unsaved())
	}
}
