package tally

import (
	"math"
	"slices"

	"github.com/weir-agent/weir/internal/storage/cursorfile"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/wab/record"
)

// A sink that loses a source can get it back at a later start. Other sinks may then have letters of records that it
// had delivered, and a copy of one would arrive after the later records of its key. Lapses remember those records.

// A lapse that is forgotten can only repeat records.
const (
	maxLapses      = 4
	maxLapseRanges = 32
)

// Lapse has the records of some sources that the sink had finished when it lost those sources.
type Lapse struct {
	Sources SourceBits
	Ranges  Ranges // replaced, never modified
}

// NoteLapses remembers what a cursor has finished of the sources that next lacks. Call it before Reroute.
func (t *Tally) NoteLapses(cursor cursorfile.State, next record.SourceSet) {
	lost := BitsOf(SourcesOf(cursor)).Without(BitsOf(next))
	doubtful := t.Ranges(Moved, Mixed, Unreadable)
	var fresh []Lapse
	for n := range math.MaxUint8 + 1 {
		source := record.Source(n)
		if !lost.Has(source) {
			continue
		}
		had := t.knownPart(source, finishedBy(cursor, source)).Without(doubtful)
		had = had[:min(len(had), maxLapseRanges)]
		if len(had) == 0 {
			continue
		}
		i := slices.IndexFunc(fresh, func(l Lapse) bool { return slices.Equal(l.Ranges, had) })
		if i < 0 {
			i = len(fresh)
			fresh = append(fresh, Lapse{Ranges: had})
		}
		fresh[i].Sources = fresh[i].Sources.With(BitsOf(record.SetOf(source)))
	}
	all := slices.Concat(fresh, t.Lapses)
	t.Lapses = all[:min(len(all), maxLapses)]
}

// finishedBy returns the positions at which a cursor no longer needs the records of one of its sources.
func finishedBy(cursor cursorfile.State, source record.Source) Ranges {
	finished := slices.Concat(Ranges{{To: cursor.Next}}, cursor.Finished)
	for _, route := range cursor.Routes {
		if route.Source == uint64(source) {
			finished = append(finished, cursorfile.Range{To: route.From})
		}
	}
	for _, receipt := range cursor.Receipts {
		if receipt.Sources.Has(source) {
			finished = append(finished, receipt.Ranges...)
		}
	}
	return Union(finished)
}

// knownPart returns those of some positions for which Covers or HasInherited holds, if the spans raise no doubt.
func (t *Tally) knownPart(source record.Source, positions Ranges) Ranges {
	if t.Backfilled.Has(source) {
		return positions
	}
	unknown := Ranges{{To: t.From}}.Without(t.Ranges(Inherited))
	for _, past := range t.Coverages {
		if past.Sources.Has(source) {
			unknown = unknown.Without(Ranges{{From: past.From, To: t.From}})
		}
	}
	for _, c := range t.Copies {
		if c.IsWhole && c.Sources.Has(source) {
			unknown = unknown.Without(Ranges{{To: c.To}})
		}
	}
	return positions.Without(unknown)
}

// HadBeforeLapse reports whether the sink had finished a record when it lost its source, and has not passed it on.
func (t *Tally) HadBeforeLapse(source record.Source, pos segfile.Position) bool {
	hasRecord := func(l Lapse) bool { return l.Sources.Has(source) && l.Ranges.Has(pos) }
	return slices.ContainsFunc(t.Lapses, hasRecord) && !t.Ranges(Moved, Mixed).Has(pos)
}

// ForgetMoves forgets that the letters of some records have moved, because those wait for the sink again. The lapses
// must forget them too, or they would claim that the sink has had them.
func (t *Tally) ForgetMoves(records Ranges) {
	t.Forget(records, Moved)
	for i := range t.Lapses {
		left := t.Lapses[i].Ranges.Without(records)
		t.Lapses[i].Ranges = left[:min(len(left), maxLapseRanges)]
	}
}
