package tally

import (
	"slices"

	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/wab/record"
)

// maxCopies keeps the tally small. A backfill that is forgotten begins again, which can only repeat records.
const maxCopies = 4

// Copy says that a backfill has dealt with the letters of some sources before a position. Those that the sink has
// delivered are no longer in its DLQ, so nothing else would keep the next part from copying them again.
type Copy struct {
	Sources SourceBits
	To      segfile.Position
	// IsWhole says that it has missed no letter, except those in Mixed spans. It is then a proof like Tally.Backfilled.
	IsWhole bool
}

func (c Copy) has(source record.Source, pos segfile.Position) bool {
	return c.Sources.Has(source) && pos.Before(c.To)
}

// HasCopied reports whether an earlier part of a backfill has dealt with the letter at pos.
func (t *Tally) HasCopied(source record.Source, pos segfile.Position) bool {
	return slices.ContainsFunc(t.Copies, func(c Copy) bool { return c.has(source, pos) })
}

// NoteCopy notes that the backfill of the gained sources has come to a position. isWhole is about its last part.
func (t *Tally) NoteCopy(to segfile.Position, isWhole bool) {
	next := Copy{Sources: t.Gained, To: to, IsWhole: isWhole}
	var kept []Copy
	for _, earlier := range t.Copies {
		hasOthers := earlier.Sources.Without(t.Gained) != SourceBits{}
		isAboutGained := earlier.Sources.Without(t.Gained) != earlier.Sources
		if isAboutGained && !earlier.IsWhole {
			next.IsWhole = false
		}
		if hasOthers || to.Before(earlier.To) {
			kept = append(kept, earlier)
		}
	}
	kept = append(kept, next)
	t.Copies = kept[max(len(kept)-maxCopies, 0):]
}

// EndBackfill ends the backfill of the gained sources. isWhole is about its last part.
func (t *Tally) EndBackfill(isWhole bool) {
	for _, earlier := range t.Copies {
		isAboutGained := earlier.Sources.Without(t.Gained) != earlier.Sources
		if isAboutGained && !earlier.IsWhole {
			isWhole = false
		}
	}
	if isWhole {
		t.Backfilled = t.Backfilled.With(t.Gained)
		t.ForgetCopies(t.Gained)
	}
	t.Gained = SourceBits{}
}

// ForgetCopies removes some sources from Copies.
func (t *Tally) ForgetCopies(sources SourceBits) {
	var kept []Copy
	for _, c := range t.Copies {
		c.Sources = c.Sources.Without(sources)
		if c.Sources != (SourceBits{}) {
			kept = append(kept, c)
		}
	}
	t.Copies = kept
}
