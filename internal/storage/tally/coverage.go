package tally

import (
	"slices"

	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/wab/record"
)

// A sink that gains a source has not had that source's older records, so a change of sources moves Tally.From. It
// has had those of the sources that it keeps, though. Coverages remember that, so that it does not get them
// again from the quarantine or from the hand-off.

const maxCoverages = 8

// Coverage says that the tally covers some sources from a position that may be before Tally.From.
type Coverage struct {
	Sources SourceBits
	From    segfile.Position
}

// Covers reports whether the tally's knowledge includes a record, if the sink takes its source.
func (t *Tally) Covers(source record.Source, pos segfile.Position) bool {
	covers := func(past Coverage) bool { return past.Sources.Has(source) && !pos.Before(past.From) }
	return !pos.Before(t.From) || slices.ContainsFunc(t.Coverages, covers)
}

// CoversAnySource reports whether the tally has been kept without a break since the sink was at a position.
func (t *Tally) CoversAnySource(pos segfile.Position) bool {
	covers := func(past Coverage) bool { return !pos.Before(past.From) }
	return !pos.Before(t.From) || slices.ContainsFunc(t.Coverages, covers)
}

// Reroute notes that the sink takes the sources of next instead of those of former. Its new sources begin at from.
func (t *Tally) Reroute(former, next record.SourceSet, from segfile.Position) {
	stays := BitsOf(next)
	var kept []Coverage
	var covered SourceBits
	for _, past := range slices.Concat(t.Coverages, []Coverage{{Sources: BitsOf(former), From: t.From}}) {
		past.Sources = past.Sources.Within(stays).Without(covered)
		covered = covered.With(past.Sources)
		if !past.Sources.IsEmpty() && past.From.Before(from) {
			kept = append(kept, past)
		}
	}
	if len(kept) > maxCoverages {
		// The two oldest become one, with the later start.
		kept[1].Sources = kept[1].Sources.With(kept[0].Sources)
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
