package drain

import (
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
)

func first(p, q wab.Position) wab.Position {
	if q.Before(p) {
		return q
	}
	return p
}

func last(p, q wab.Position) wab.Position {
	if p.Before(q) {
		return q
	}
	return p
}

// layout lists the committed records of an origin, as one range for each segment.
type layout []wab.Range

// end returns the position after the newest record.
func (l layout) end() wab.Position {
	if len(l) == 0 {
		return wab.Position{}
	}
	return l[len(l)-1].To
}

// within returns the records of l that are in set.
func (l layout) within(set tally.Ranges) (part layout) {
	for _, r := range set {
		for _, seg := range tally.Ranges(l).After(r.From) {
			if !seg.From.Before(r.To) {
				break
			}
			part = append(part, wab.Range{From: last(seg.From, r.From), To: first(seg.To, r.To)})
		}
	}
	return part
}

// count returns the number of records.
func (l layout) count() (n int) {
	for _, r := range l {
		n += int(r.To.Index - r.From.Index)
	}
	return n
}

// nth returns the position of record n, from 0, or the end.
func (l layout) nth(n int) wab.Position {
	for _, r := range l {
		size := int(r.To.Index - r.From.Index)
		if n < size {
			return wab.Position{Segment: r.From.Segment, Index: r.From.Index + uint64(n)}
		}
		n -= size
	}
	return l.end()
}
