// Package foreign finds the segments that have come from another data directory, and that the log would skip or
// delete. wab/README.md, "Merged directories", has the rules. The package does no I/O.
package foreign

import (
	"slices"

	"github.com/weir-agent/weir/internal/storage/cursorfile"
	"github.com/weir-agent/weir/internal/storage/lineage"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/tally"
)

// Judge knows what the cursors of a shard say about its history.
type Judge struct {
	log     cursorfile.State
	cursors []cursorfile.State // including log
	tallies []tally.Tally
}

// NewJudge takes the stored cursors of the log and of its individual readers.
func NewJudge(log cursorfile.State, readers []cursorfile.State) Judge {
	j := Judge{log: log, cursors: append(slices.Clone(readers), log)}
	for _, cursor := range j.cursors {
		if t, ok := tally.Of(cursor); ok && !cursor.Note.Stale {
			j.tallies = append(j.tallies, t)
		}
	}
	return j
}

// Find returns the foreign ones among a shard's segments. The others have one run for each number.
func (j Judge) Find(segments []segfile.Name) (foreign []segfile.Name) {
	kept := map[uint64]segfile.Name{}
	for _, name := range segments {
		rival, contested := kept[name.Number]
		if !j.wronglyConfirms(name) && (!contested || j.IsUnknown(rival)) {
			kept[name.Number] = name
		}
	}
	for _, name := range segments {
		if own, ok := kept[name.Number]; !ok || own.Run != name.Run {
			foreign = append(foreign, name)
		}
	}
	return foreign
}

// IsUnknown reports whether the log's cursor was stored without knowledge of a segment. That alone does not make
// the segment foreign: its run may have crashed before its first save.
func (j Judge) IsUnknown(name segfile.Name) bool {
	if lineage.Known(j.log.Lineage) {
		return lineage.Excludes(j.log.Lineage, name)
	}
	hasRun := func(t tally.Tally) bool { return t.HasRun(name.Run) }
	return len(j.tallies) > 0 && !slices.ContainsFunc(j.tallies, hasRun)
}

// ConfirmedRecords returns how many records of a segment the log has confirmed, if it has passed the segment and a
// file of that name may have more. Such a file is foreign.
func (j Judge) ConfirmedRecords(name segfile.Name) (records uint64, mayHaveMore bool) {
	if name.Number >= j.log.Next.Segment {
		return 0, false
	}
	return lineage.KnownRecords(j.log.Lineage, name)
}

// wronglyConfirms reports whether a cursor would skip records of a segment that it has never read.
func (j Judge) wronglyConfirms(name segfile.Name) bool {
	// A reader's cursor may have had less room for its lineage than the log's.
	if name.Number < j.log.Next.Segment && lineage.Includes(j.log.Lineage, name) {
		return false
	}
	start := segfile.Position{Segment: name.Number, Index: 1}
	for _, cursor := range j.cursors {
		if start.Before(reach(cursor)) && lineage.Excludes(cursor.Lineage, name) {
			return true
		}
	}
	// A tally may lack some of the log's own runs. It therefore counts only against a segment that the log would
	// already have removed.
	next := j.log.Next
	caughtUp := j.log.Synced.Before(next)
	passed := name.Number < next.Segment || start.Before(next) && caughtUp
	return passed && j.IsUnknown(name)
}

// reach returns the end of the records that a cursor has finished.
func reach(cursor cursorfile.State) segfile.Position {
	end := cursor.Next
	if n := len(cursor.Finished); n > 0 {
		end = cursor.Finished[n-1].To
	}
	for _, route := range cursor.Routes {
		if end.Before(route.From) {
			end = route.From
		}
	}
	for _, receipt := range cursor.Receipts {
		if n := len(receipt.Ranges); n > 0 && end.Before(receipt.Ranges[n-1].To) {
			end = receipt.Ranges[n-1].To
		}
	}
	return end
}

// AfterSpare returns the position up to which a spare file proves the segments confirmed.
func AfterSpare(spare segfile.Name, segments []segfile.Name) segfile.Position {
	number := spare.Number + 1
	for _, name := range segments {
		if name.Run != spare.Run {
			number = min(number, name.Number)
		}
	}
	return segfile.Position{Segment: number, Index: 1}
}
