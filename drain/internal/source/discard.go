package source

import (
	"math"

	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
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
// count gets the records that are given up, and those that the sink did not need.
func (l *Log) Discard(to wab.Position, count func(discarded, skipped uint64)) error {
	at, _ := l.shard.Cursor()
	if !at.Before(to) {
		return nil
	}
	acked := tally.Union(l.shard.Finished())
	unacked := tally.Ranges{{From: at, To: to}}.Without(acked)
	holes := l.Layout().Within(unacked)
	skipped := l.others(holes)
	discarded := uint64(holes.Count()) - skipped
	count(discarded, skipped)

	l.oldBoundaries = nil
	outcome := tally.Outcome{Kind: tally.Discarded, Records: discarded, Ranges: unacked}
	l.Confirm(Checkpoint{Cursor: to, Acked: acked.After(to), Outcomes: []tally.Outcome{outcome}})
	return l.SaveCursor()
}

// others counts the records that the sink does not need. Those that cannot be read are left out.
func (l *Log) others(among Layout) (n uint64) {
	for _, r := range among {
		reader := l.reader(r.From)
		for more := !l.config.Sources.All() || reader.shard != nil; more; {
			records, err := reader.Next(nil, l.config.Router.Batch.Records, l.config.Router.Batch.Bytes, r.To)
			more = err == nil && len(records) > 0
		}
		n += reader.Others()
		reader.Close() // read-only
	}
	return n
}
