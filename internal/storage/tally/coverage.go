package tally

import (
	"slices"

	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/wab/record"
)

// A sink that gains a source has not had that source's older records, so a change of sources moves Tally.From. It
// has had those of the sources that it keeps, though. If it forgot that, it would get them again, out of order,
// when it inherits the dead-letter queue of another sink. Coverages remember it.

const maxCoverages = 8

// Coverage says that the tally covers some sources from a position that may be before Tally.From.
type Coverage struct {
	Sources SourceBits
	From    segfile.Position
}

// Covers reports whether the tally's knowledge includes a record, if the sink takes its source.
func (t *Tally) Covers(source record.Source, pos segfile.Position) bool {
	covers := func(past Coverage) bool { return past.Sources.Has(source) && !pos.Before(past.From) }
	if !pos.Before(t.From) || slices.ContainsFunc(t.Coverages, covers) {
		return true
	}
	leftOut := func(s Span) bool { return s.Kind == Mixed && (Ranges{s.Range}).Has(pos) }
	provesCopy := func(c Copy) bool { return c.IsWhole && c.has(source, pos) }
	wasCopied := t.Backfilled.Has(source) || slices.ContainsFunc(t.Copies, provesCopy)
	return wasCopied && !slices.ContainsFunc(t.Spans, leftOut)
}

// HasInherited reports whether the sink has got the record at pos as a letter, and has not passed it on.
func (t *Tally) HasInherited(pos segfile.Position) bool {
	isInherited := false
	for _, s := range t.Spans {
		if !(Ranges{s.Range}).Has(pos) {
			continue
		}
		if s.Kind == Moved || s.Kind == Mixed {
			return false
		}
		isInherited = isInherited || s.Kind == Inherited
	}
	return isInherited
}

// forgetInherited ends the proof of HasInherited, because some of those letters may leave without a delivery.
func (t *Tally) forgetInherited() {
	t.Spans = slices.DeleteFunc(t.Spans, func(s Span) bool { return s.Kind == Inherited })
}

// Reroute notes that the sink takes the sources of next instead of those of former. Its new sources begin at from.
func (t *Tally) Reroute(former, next record.SourceSet, from segfile.Position) {
	stays := BitsOf(next)
	lost := BitsOf(former).Without(stays)
	t.Gained = t.Gained.Without(lost).With(stays.Without(BitsOf(former)))
	t.Backfilled = t.Backfilled.Without(lost)
	t.ForgetCopies(lost)
	if lost != (SourceBits{}) {
		t.forgetInherited()
	}
	var kept []Coverage
	var covered [4]uint64
	for _, past := range slices.Concat(t.Coverages, []Coverage{{Sources: BitsOf(former), From: t.From}}) {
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
	t.Lapses = nil
	t.Backfilled = SourceBits{}
	t.forgetInherited()
	for i := range t.Copies {
		t.Copies[i].IsWhole = false
	}
}
