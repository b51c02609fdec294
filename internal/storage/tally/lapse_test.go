package tally

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/weir-agent/weir/internal/storage/cursorfile"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab/record"
)

func randomRanges(random *rand.Rand, count int) Ranges {
	var all Ranges
	for range count {
		all = append(all, Run(at(random.Uint64N(40)), random.Uint64N(4)))
	}
	return Union(all)
}

// The model is what the cursor and the tally prove about each record while the sink still has its source.
func TestALapseProvesWhatWasProvedBeforeTheSourceWasLost(t *testing.T) {
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		somewhere := func() segfile.Position { return at(random.Uint64N(40)) }
		only := func(source record.Source) SourceBits { return BitsOf(record.SetOf(source)) }
		before := Tally{
			From: somewhere(), Coverages: []Coverage{{Sources: only(0), From: somewhere()}}, Backfilled: only(1),
			Copies: []Copy{{Sources: only(2), To: somewhere(), IsWhole: seed%2 == 0}},
		}
		for _, kind := range []Kind{Inherited, Moved, Mixed, Unreadable, Discarded} {
			before.Add(Outcome{Kind: kind, Ranges: randomRanges(random, 2)}, 0)
		}
		cursor := cursorfile.State{
			Next: somewhere(), Finished: randomRanges(random, 3),
			Routes:   []cursorfile.Route{{Source: 0}, {Source: 1, From: somewhere()}, {Source: 2}, {Source: 3}, {Source: 4}},
			Receipts: []cursorfile.Receipt{{Sources: record.SetOf(0, 3), Ranges: randomRanges(random, 3)}},
		}
		next := record.SetOf(4, 5)

		after := before.Clone()
		after.NoteLapses(cursor, next)
		after.Reroute(SourcesOf(cursor), next, cursor.Next)
		after, _ = Of(cursorfile.State{Note: after.Note()})

		doubtful := before.Ranges(Moved, Mixed, Unreadable)
		for source := range record.Source(6) {
			for index := range uint64(45) {
				pos := at(index)
				isKnown := before.Covers(source, pos) || before.HasInherited(pos)
				want := !next.Has(source) && isKnown && !cursor.Needs(source, pos) && !doubtful.Has(pos)
				if got := after.HadBeforeLapse(source, pos); got != want {
					t.Fatalf("seed %d: HadBeforeLapse(%d, %d) is %t", seed, source, index, got)
				}
			}
		}
	}
}

func TestALapseProvesNothingOfARecordThatMayNotHaveArrived(t *testing.T) {
	third := Ranges{Run(at(3), 1)}
	doubts := map[string]func(*Tally){
		"its letter has moved": func(t *Tally) { t.Add(Outcome{Kind: Moved, Ranges: third}, 0) },
		"details are lost":     func(t *Tally) { t.Add(Outcome{Kind: Mixed, Ranges: third}, 0) },
		"letters are missing":  func(t *Tally) { t.Restart(at(9)) },
		"it has moved, and waits again": func(t *Tally) {
			t.Add(Outcome{Kind: Moved, Ranges: third}, 0)
			t.ForgetMoves(third)
		},
	}
	for name, doubt := range doubts {
		var certain Tally
		certain.NoteLapses(cursorfile.State{Next: at(9)}, record.SetOf(1))
		doubted := certain.Clone()
		doubt(&doubted)
		if !certain.HadBeforeLapse(0, at(3)) || doubted.HadBeforeLapse(0, at(3)) {
			t.Errorf("%s: the lapses were %+v, and are %+v", name, certain.Lapses, doubted.Lapses)
		}
	}
}

func TestLapsesNeverCostACursorItsTally(t *testing.T) {
	tally := Tally{Delivered: 7}
	var cursor cursorfile.State
	for n := range uint64(2 * maxLapseRanges) {
		cursor.Finished = append(cursor.Finished, Run(at(math.MaxUint64/2+2*n), 1))
	}
	for kept := range record.Source(2 * maxLapses) {
		tally.NoteLapses(cursor, record.SetOf(kept))
	}
	if len(tally.Lapses) != maxLapses || len(tally.Lapses[0].Ranges) != maxLapseRanges {
		t.Fatalf("%d lapses, the first with %d ranges", len(tally.Lapses), len(tally.Lapses[0].Ranges))
	}

	file := cursorfile.New(vfstest.NewDisk(), "cursor", 1, 0)
	if err := file.Save(cursorfile.State{Note: tally.Note()}); err != nil {
		t.Fatal(err)
	}
	stored, err := file.Load()
	got, ok := Of(stored)
	if err != nil || !ok || got.Delivered != 7 {
		t.Fatalf("got %+v, %v", got, err)
	}
	if len(got.Lapses) == maxLapses || got.Lapses[0].Sources != tally.Lapses[0].Sources {
		t.Errorf("want only the newest lapses, got %+v", got.Lapses)
	}
}

// Version 1.7.0 reads the start of a note, and stores only that.
func TestLapsesOnlyExtendANote(t *testing.T) {
	tally := Tally{Withdrawn: 1}
	want := append(tally.Note().Data, 1, 6, 0, 0, 0, 7, 8, 7, 10)
	tally.Lapses = []Lapse{{Sources: SourceBits{6}, Ranges: Ranges{Run(segfile.Position{Segment: 7, Index: 8}, 2)}}}
	if got := tally.Note().Data; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
