package source

import (
	"math"
	"slices"

	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// Newest returns the position after which about that many bytes follow. It is not after end.
func (l *Log) Newest(bytes int64, end wab.Position) wab.Position {
	if bytes == 0 {
		return end
	}
	segments := l.shard.SegmentStates(math.MaxInt)
	for i := len(segments) - 1; i >= 0; i-- {
		seg := segments[i]
		if seg.Bytes > bytes {
			kept := uint64(math.Ceil(float64(seg.Records) * float64(bytes) / float64(seg.Bytes)))
			return Earlier(wab.Position{Segment: seg.Number, Index: seg.Records + 1 - kept}, end)
		}
		bytes -= seg.Bytes
	}
	return wab.Position{}
}

// Discard moves the cursor forward to a position, and saves it. No Batcher may be running. Before the cursor moves,
// count gets the records that are given up, and those that the sink did not need. The records of the sources
// in reread are neither, because they are copies whose originals stay.
func (l *Log) Discard(to wab.Position, reread []record.Source, count func(discarded, skipped uint64)) error {
	at, _ := l.shard.Cursor()
	if !at.Before(to) {
		return nil
	}
	acked := tally.Union(l.shard.Finished())
	unacked := tally.Ranges{{From: at, To: to}}.Without(acked)
	hasUncounted := l.includesUnreadSegment(unacked) // before the count, because the segment may be read meanwhile
	holes := l.Layout().Within(unacked)
	skipped, filtered, copies := l.classify(holes, reread)
	discarded := uint64(holes.Count()) - skipped - copies.Count()
	count(discarded, skipped)

	l.oldBoundaries = nil
	var outcomes []tally.Outcome
	if filtered > 0 { // their positions could take too much memory
		outcomes = append(outcomes, tally.Outcome{Kind: tally.Filtered, Records: filtered})
	}
	outcomes = append(outcomes, tally.Outcome{
		Kind: tally.Discarded, Records: discarded, Ranges: unacked, Copies: copies, HasUncounted: hasUncounted,
	})
	l.Confirm(Checkpoint{Cursor: to, Acked: acked.After(to), Outcomes: outcomes})
	return l.SaveCursor()
}

// includesUnreadSegment reports whether the positions reach into a segment whose records are not known yet.
func (l *Log) includesUnreadSegment(positions tally.Ranges) bool {
	for _, seg := range l.shard.SegmentStates(math.MaxInt) {
		whole := wab.Range{From: wab.Position{Segment: seg.Number, Index: 1}, To: wab.Position{Segment: seg.Number + 1}}
		if seg.Unread && positions.Overlaps(whole) {
			return true
		}
	}
	return false
}

// classify counts the records that the sink does not need, and the filtered ones among them. It also finds the records of
// the sources in reread. Records that cannot be read are left out.
func (l *Log) classify(among Layout, reread []record.Source) (others, filtered uint64, copies tally.Ranges) {
	needsAll := l.config.Sources.All() && l.config.Rules.Match == nil
	for _, r := range among {
		reader := l.ruleReader(r.From)
		for more := !needsAll || reader.shard != nil || len(reread) > 0; more; {
			records, err := reader.Next(nil, l.config.Router.Batch.Records, l.config.Router.Batch.Bytes, r.To)
			more = err == nil && len(records) > 0
			for i, span := range spansOf(records, reader.Position()) {
				if slices.Contains(reread, records[i].Source) {
					copies.Add(tally.Run(span.From, 1))
				}
			}
		}
		others += reader.Others()
		filtered += reader.count
		reader.Close() // read-only
	}
	return others, filtered, copies
}
