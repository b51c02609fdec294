package window

import (
	"math"
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/internal/source"
	"github.com/weir-agent/weir/drain/internal/wait"
	"github.com/weir-agent/weir/internal/delivery/threshold"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
)

// Tracker moves a shard's cursor. It is not safe for concurrent use.
type Tracker struct {
	limits  *threshold.Set
	cursor  wab.Position
	read    wab.Position // the end of the last batch
	acked   tally.Ranges // at or after the cursor; probes add ranges beyond read
	batches []*Batch     // in the order of the log
	// filtered has the positions of the filtered records that have been read. Those that are acknowledged have been
	// counted, and are removed once there are more than pruneAt ranges.
	filtered tally.Ranges
	pruneAt  int

	changed  bool            // since the last commit
	outcomes []tally.Outcome // since then too

	saveIsDue bool
	saving    bool
}

// NewTracker returns an empty window at a checkpoint.
func NewTracker(at source.Checkpoint, limits *threshold.Set) *Tracker {
	return &Tracker{limits: limits, cursor: at.Cursor, read: at.Cursor, acked: at.Acked}
}

// Cursor returns the cursor of the last commit.
func (t *Tracker) Cursor() wab.Position { return t.cursor }

// Read returns the end of the last batch.
func (t *Tracker) Read() wab.Position { return t.read }

// HasRead reports whether a position is before Read.
func (t *Tracker) HasRead(at wab.Position) bool { return at.Before(t.read) }

// AwaitsBatch reports whether only the next batch can move the cursor.
func (t *Tracker) AwaitsBatch() bool { return !t.HasRead(t.cursor) }

// IsAcked reports whether a record at or after the cursor is acknowledged.
func (t *Tracker) IsAcked(at wab.Position) bool { return t.acked.Has(at) }

// Acked returns a copy of the acknowledged ranges.
func (t *Tracker) Acked() tally.Ranges { return slices.Clone(t.acked) }

// Holes returns the number of acknowledged ranges, each of which follows a hole.
func (t *Tracker) Holes() int { return len(t.acked) }

// HolesBefore is like Holes for the ranges before a position.
func (t *Tracker) HolesBefore(at wab.Position) int { return len(t.acked) - len(t.acked.After(at)) }

// Horizon returns the position before which there are fewer than threshold.Holes acknowledged ranges.
func (t *Tracker) Horizon() wab.Position {
	if !t.limits.Reaches(threshold.Holes, len(t.acked)) {
		return wab.Position{Segment: math.MaxUint64}
	}
	return t.acked[t.limits.Of(threshold.Holes)-1].To
}

// touchesAcked reports whether acknowledging a span would add no range.
func (t *Tracker) touchesAcked(span wab.Range) bool {
	before := t.HolesBefore(span.From)
	follows := span.From == t.cursor || before > 0 && t.acked[before-1].To == span.From
	return follows || before < len(t.acked) && t.acked[before].From == span.To
}

// Batches returns the number of pending batches.
func (t *Tracker) Batches() int { return len(t.batches) }

// Oldest returns when the first record of the oldest pending batch was appended, or the zero time.
func (t *Tracker) Oldest() time.Time {
	if len(t.batches) == 0 {
		return time.Time{}
	}
	return t.batches[0].oldest
}

// Push adds the next batch. saveEnd says that its boundary must be saved before its records are sent.
func (t *Tracker) Push(b *Batch, saveEnd bool) {
	t.read = source.Later(t.read, b.end)
	t.changed = true
	if b.references > 0 && saveEnd {
		b.unsaved = true
		t.SaveSoon()
	}
	if n := len(t.batches); n > 0 && b.references == 0 && t.batches[n-1].references == 0 {
		t.batches[n-1].end = b.end // an empty batch does not use up a boundary
		t.batches[n-1].skipped += b.skipped
		return
	}
	t.batches = append(t.batches, b)
}

// Filter takes the positions of the filtered records of a batch, before any part of that batch is acknowledged.
//
// Each run of them that is acknowledged by itself leaves a hole. So once the holes take an eighth of their limit, a run
// is acknowledged only with the span of the record before it. Either way, its outcome is in the checkpoint that
// acknowledges it.
func (t *Tracker) Filter(positions tally.Ranges) {
	if len(positions) == 0 {
		return
	}
	if len(t.filtered) > t.pruneAt {
		t.filtered = t.filtered.Without(t.acked)
		t.pruneAt = 2 * len(t.filtered)
	}
	positions = positions.Without(tally.Ranges{{To: t.cursor}})
	t.filtered.Add(positions...)
	if t.Holes()+len(positions) <= t.limits.Of(threshold.Holes)/8 {
		t.Skip(positions...)
	}
}

// countFiltered adds an outcome for the filtered records that are about to be acknowledged with some spans.
func (t *Tracker) countFiltered(spans tally.Ranges) {
	fresh := tally.Ranges(source.Layout(t.filtered).Within(spans)).Without(t.acked)
	if n := fresh.Count(); n > 0 {
		t.outcomes = append(t.outcomes, tally.Outcome{Kind: tally.Filtered, Records: n, Ranges: fresh})
	}
}

// Skip acknowledges ranges that have no record to count, except filtered ones.
func (t *Tracker) Skip(spans ...wab.Range) {
	if len(t.filtered) > 0 {
		t.countFiltered(tally.Union(spans))
	}
	t.acked.Add(spans...)
	t.changed = true
}

// Ack acknowledges records, and notes what became of them.
func (t *Tracker) Ack(kind tally.Kind, records source.List) {
	t.Skip(records.Spans...)
	t.outcomes = append(t.outcomes, tally.Outcome{Kind: kind, Records: uint64(records.Len()), Ranges: records.Spans})
}

// DropAcked returns the records that are not acknowledged. It acknowledges the whole spans of the others: a probe or
// an earlier run may have known less of what follows them.
func (t *Tracker) DropAcked(records source.List) source.List {
	left := records.Without(t.acked)
	if left.Len() < records.Len() {
		dropped := records.Filter(func(i int) bool { return t.acked.Has(records.Spans[i].From) })
		t.Skip(dropped.Spans...)
	}
	return left
}

// Progress is the result of a commit.
type Progress struct {
	source.Checkpoint        // its Acked is valid until the Tracker changes
	Batches           uint64 // that are no longer pending
	Skipped           uint64 // the records in them that the sink does not need
}

// Commit moves the cursor past the acknowledged records. It returns false if nothing has changed since the last call.
func (t *Tracker) Commit() (p Progress, changed bool) {
	if !t.changed {
		return p, false
	}
	t.changed = false
	t.cursor = source.Later(t.cursor, source.Earlier(t.acked.Skip(t.cursor), t.read))
	t.acked = append(t.acked[:0], t.acked.After(t.cursor)...)
	t.filtered = t.filtered.After(t.cursor)
	if len(t.filtered) > 0 {
		t.filtered[0].From = source.Later(t.filtered[0].From, t.cursor)
	}

	pending := len(t.batches)
	for len(t.batches) > 0 && !t.cursor.Before(t.batches[0].end) {
		p.Skipped += t.batches[0].skipped
		t.batches = t.batches[1:]
	}
	t.mergeEmptyBatches()
	p.Batches = uint64(pending - len(t.batches))

	p.Checkpoint = source.Checkpoint{Cursor: t.cursor, Acked: t.acked, Outcomes: t.outcomes}
	t.outcomes = nil
	return p, true
}

// mergeEmptyBatches joins adjacent batches without sub-batches, until the cursor can store all boundaries.
func (t *Tracker) mergeEmptyBatches() {
	for i := 0; len(t.batches) > t.limits.Of(threshold.WindowBatches) && i+1 < len(t.batches); {
		earlier, later := t.batches[i], t.batches[i+1]
		if earlier.references > 0 || later.references > 0 {
			i++
			continue
		}
		later.skipped += earlier.skipped
		later.oldest = wait.Earliest(earlier.oldest, later.oldest) // it may have blocked records
		t.batches = slices.Delete(t.batches, i, i+1)
	}
}

// Boundaries returns the ends of the pending batches.
func (t *Tracker) Boundaries() []wab.Position {
	ends := make([]wab.Position, len(t.batches))
	for i, b := range t.batches {
		ends[i] = b.end
	}
	return ends
}

// SaveSoon asks for the cursor to be saved without the usual delay.
func (t *Tracker) SaveSoon() { t.saveIsDue = true }

// BeginSave reports whether the last commit should be saved now. If so, the caller saves it and then calls done.
func (t *Tracker) BeginSave() (done func(), ok bool) {
	if !t.saveIsDue || t.saving {
		return nil, false
	}
	t.saveIsDue = false
	t.saving = true
	covered := slices.Clone(t.batches)
	return func() {
		t.saving = false
		for _, b := range covered {
			b.unsaved = false
		}
	}, true
}
