package source

import (
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
)

// Earlier returns the earlier of two positions.
func Earlier(p, q wab.Position) wab.Position {
	if q.Before(p) {
		return q
	}
	return p
}

// Later returns the later of two positions.
func Later(p, q wab.Position) wab.Position {
	if p.Before(q) {
		return q
	}
	return p
}

// Layout lists the committed records of a shard, as one range for each segment.
type Layout []wab.Range

// End returns the position after the newest record.
func (l Layout) End() wab.Position {
	if len(l) == 0 {
		return wab.Position{}
	}
	return l[len(l)-1].To
}

// Within returns the records of l that are in set.
func (l Layout) Within(set tally.Ranges) (part Layout) {
	for _, r := range set {
		for _, seg := range tally.Ranges(l).After(r.From) {
			if !seg.From.Before(r.To) {
				break
			}
			part = append(part, wab.Range{From: Later(seg.From, r.From), To: Earlier(seg.To, r.To)})
		}
	}
	return part
}

// Count returns the number of records.
func (l Layout) Count() (n int) {
	for _, r := range l {
		n += int(r.To.Index - r.From.Index)
	}
	return n
}

// Nth returns the position of record n, from 0, or the end.
func (l Layout) Nth(n int) wab.Position {
	for _, r := range l {
		size := int(r.To.Index - r.From.Index)
		if n < size {
			return wab.Position{Segment: r.From.Segment, Index: r.From.Index + uint64(n)}
		}
		n -= size
	}
	return l.End()
}
