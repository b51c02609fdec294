package tally

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/weir-agent/weir/internal/storage/cursorfile"
	"github.com/weir-agent/weir/wab/record"
)

// The model is the position since which the sink has had each source without a break.
func TestATallyCoversEachSourceSinceTheSinkGainedIt(t *testing.T) {
	sources := []record.Source{0, 1, 2, 63, 64, 200, 255}
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		tally := Tally{From: at(0)}
		var former record.SourceSet // all
		since := map[record.Source]uint64{}
		for now := uint64(1); now < 20; now++ {
			isLeftOut := func(record.Source) bool { return random.IntN(5) == 0 }
			next := record.SetOf(slices.DeleteFunc(slices.Clone(sources), isLeftOut)...)
			tally.Reroute(former, next, at(now))
			tally, _ = Of(cursorfile.State{Note: tally.Note()})
			for _, source := range sources {
				if !former.Has(source) || !next.Has(source) {
					since[source] = now
				}
				for index := range now + 1 {
					if got := tally.Covers(source, at(index)); got != (index >= since[source]) {
						t.Fatalf("seed %d: source %d dates from %d, but Covers(%d) is %t", seed, source, since[source], index, got)
					}
				}
			}
			former = next
		}
	}
}

func TestTooManyCoveragesShortenTheOldestOnly(t *testing.T) {
	const changes = 30
	tally := Tally{From: at(0)}
	taken := []record.Source{0}
	for n := range record.Source(changes) {
		former := record.SetOf(taken...)
		taken = append(taken, n+1)
		tally.Reroute(former, record.SetOf(taken...), at(uint64(n+1)))
	}
	if len(tally.Coverages) != maxCoverages {
		t.Errorf("%d coverages", len(tally.Coverages))
	}
	for _, source := range taken[1:] {
		since := max(uint64(source), changes-maxCoverages)
		if tally.Covers(source, at(since-1)) || !tally.Covers(source, at(since)) {
			t.Errorf("source %d is not covered from %d: %+v", source, since, tally.Coverages)
		}
	}
}

func TestAChangeOfSourcesDoesNotEndADoubt(t *testing.T) {
	tally := Tally{From: at(0)}
	tally.Reroute(record.SetOf(1), record.SetOf(1, 2), at(3))
	tally.Restart(at(9))
	tally.Reroute(record.SetOf(1, 2), record.SetOf(1, 2, 3), at(5))
	if tally.Covers(1, at(1)) || tally.Covers(1, at(8)) || !tally.Covers(1, at(9)) || tally.CoversAnySource(at(8)) {
		t.Errorf("got %+v", tally)
	}
}

// Version 1.5.0 reads the start of a note, and stores only that.
func TestCoveragesOnlyExtendANote(t *testing.T) {
	var tally Tally
	want := append(tally.Note().Data, 1, 6, 0, 0, 0, 7, 8)
	tally.Coverages = []Coverage{{Sources: [4]uint64{6}}}
	tally.Coverages[0].From.Segment = 7
	tally.Coverages[0].From.Index = 8
	if got := tally.Note().Data; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
