package tally

import (
	"math"
	"slices"

	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/segfile"
)

// A sink that gains a source has not had that source's older records, so a change of sources moves Tally.From. It
// has had those of the sources that it keeps, though. If it forgot that, it would get them again, out of order,
// when it inherits the dead-letter queue of another sink. Coverages remember it.

const maxCoverages = 8

// Coverage says that the tally covers some sources from a position that may be before Tally.From.
type Coverage struct {
	Sources [4]uint64 // bit n%64 of word n/64 stands for source n
	From    segfile.Position
}

// Covers reports whether the tally's knowledge includes a record, if the sink takes its source.
func (t *Tally) Covers(source record.Source, pos segfile.Position) bool {
	covers := func(past Coverage) bool {
		hasSource := past.Sources[source/64]&(1<<(source%64)) != 0
		return hasSource && !pos.Before(past.From)
	}
	return !pos.Before(t.From) || slices.ContainsFunc(t.Coverages, covers)
}

// Reroute notes that the sink takes the sources of next instead of those of former. Its new sources begin at from.
func (t *Tally) Reroute(former, next record.SourceSet, from segfile.Position) {
	stays := bitsOf(next)
	var kept []Coverage
	var covered [4]uint64
	for _, past := range slices.Concat(t.Coverages, []Coverage{{Sources: bitsOf(former), From: t.From}}) {
		for word := range past.Sources {
			past.Sources[word] &= stays[word] &^ covered[word]
			covered[word] |= past.Sources[word]
		}
		if past.Sources != [4]uint64{} && past.From.Before(from) {
			kept = append(kept, past)
		}
	}
	if len(kept) > maxCoverages {
		// The two oldest become one, with the later start.
		for word := range kept[1].Sources {
			kept[1].Sources[word] |= kept[0].Sources[word]
		}
		kept = kept[1:]
	}
	t.Coverages = kept
	if t.From.Before(from) { // it is further on after a loss of dead-letter files, and that doubt must stay
		t.From = from
	}
}

// Restart makes the tally's knowledge begin at from, for every source.
func (t *Tally) Restart(from segfile.Position) {
	t.From = from
	t.Coverages = nil
}

func bitsOf(set record.SourceSet) (bits [4]uint64) {
	for n := range math.MaxUint8 + 1 {
		if set.Has(record.Source(n)) {
			bits[n/64] |= 1 << (n % 64)
		}
	}
	return bits
}
