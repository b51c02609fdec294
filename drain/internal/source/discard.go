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

// Discarded says what a discard does.
type Discarded struct {
	Records uint64 // given up
	Skipped uint64 // not needed by the sink
	Cursor  wab.Position
}

// Discard gives up the records before a position, and saves the cursor. No Batcher may be running. It calls count
// before the cursor moves. The records of the sources in reread are not counted, because they are copies whose
// originals stay. A segment that cannot be read yet stays in the backlog, because its loss could not be counted.
func (l *Log) Discard(to wab.Position, reread []record.Source, count func(Discarded)) error {
	at, _ := l.shard.Cursor()
	if !at.Before(to) {
		return nil
	}
	acked := tally.Union(l.shard.Finished())
	unacked := tally.Ranges{{From: at, To: to}}.Without(acked).Without(l.unreadSegments())
	finished := tally.Union(acked, unacked)
	cursor := Earlier(finished.Skip(at), to)
	holes := l.Layout().Within(unacked)
	skipped, copies := l.classify(holes, reread)
	discarded := uint64(holes.Count()) - skipped - copies.Count()
	count(Discarded{Records: discarded, Skipped: skipped, Cursor: cursor})

	l.oldBoundaries = nil
	ahead := finished.Without(tally.Ranges{{To: cursor}})
	outcome := tally.Outcome{Kind: tally.Discarded, Records: discarded, Ranges: unacked, Copies: copies}
	l.Confirm(Checkpoint{Cursor: cursor, Acked: ahead, Outcomes: []tally.Outcome{outcome}})
	return l.SaveCursor()
}

// unreadSegments returns all positions that the segments may have whose records are not known yet.
func (l *Log) unreadSegments() (unread tally.Ranges) {
	for _, seg := range l.shard.SegmentStates(math.MaxInt) {
		if seg.Unread {
			from := wab.Position{Segment: seg.Number, Index: 1}
			unread.Add(wab.Range{From: from, To: wab.Position{Segment: seg.Number + 1, Index: 1}})
		}
	}
	return unread
}

// classify counts the records that the sink does not need, and finds those of the sources in reread. Records that
// cannot be read are left out.
func (l *Log) classify(among Layout, reread []record.Source) (others uint64, copies tally.Ranges) {
	for _, r := range among {
		reader := l.reader(r.From)
		for more := !l.config.Sources.All() || reader.shard != nil || len(reread) > 0; more; {
			records, err := reader.Next(nil, l.config.Router.Batch.Records, l.config.Router.Batch.Bytes, r.To)
			more = err == nil && len(records) > 0
			for i, span := range spansOf(records, reader.Position()) {
				if slices.Contains(reread, records[i].Source) {
					copies.Add(tally.Run(span.From, 1))
				}
			}
		}
		others += reader.Others()
		reader.Close() // read-only
	}
	return others, copies
}
