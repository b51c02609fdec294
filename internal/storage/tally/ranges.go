package tally

import (
	"cmp"
	"slices"
	"sort"

	"github.com/weir-agent/weir/internal/storage/cursorfile"
	"github.com/weir-agent/weir/internal/storage/segfile"
)

// Ranges is a set of positions. Its ranges are ascending and do not overlap.
type Ranges []cursorfile.Range

func compare(p, q segfile.Position) int {
	return cmp.Or(cmp.Compare(p.Segment, q.Segment), cmp.Compare(p.Index, q.Index))
}

// hull returns the smallest range that covers a and b.
func hull(a, b cursorfile.Range) cursorfile.Range {
	if b.From.Before(a.From) {
		a.From = b.From
	}
	if a.To.Before(b.To) {
		a.To = b.To
	}
	return a
}

// Run returns the range of n records of a segment.
func Run(first segfile.Position, n uint64) cursorfile.Range {
	return cursorfile.Range{From: first, To: segfile.Position{Segment: first.Segment, Index: first.Index + n}}
}

// Union returns the positions that are in any of the ranges.
func Union(lists ...[]cursorfile.Range) (set Ranges) {
	all := slices.Concat(lists...)
	slices.SortFunc(all, func(a, b cursorfile.Range) int { return compare(a.From, b.From) })
	for _, r := range all {
		last := len(set) - 1
		switch {
		case !r.From.Before(r.To):
		case last < 0 || set[last].To.Before(r.From):
			set = append(set, r)
		default:
			set[last] = hull(set[last], r)
		}
	}
	return set
}

// After returns the ranges that end after p.
func (set Ranges) After(p segfile.Position) Ranges {
	return set[sort.Search(len(set), func(i int) bool { return p.Before(set[i].To) }):]
}

// Has reports whether p is in the set.
func (set Ranges) Has(p segfile.Position) bool {
	rest := set.After(p)
	return len(rest) > 0 && !p.Before(rest[0].From)
}

// Overlaps reports whether any part of r is in the set.
func (set Ranges) Overlaps(r cursorfile.Range) bool {
	rest := set.After(r.From)
	return len(rest) > 0 && rest[0].From.Before(r.To)
}

// Skip returns the end of the range that contains p, or p if none does.
func (set Ranges) Skip(p segfile.Position) segfile.Position {
	if set.Has(p) {
		return set.After(p)[0].To
	}
	return p
}

// Add adds ascending ranges in place, and joins them with those that they touch.
func (set *Ranges) Add(all ...cursorfile.Range) {
	for len(all) > 0 {
		r := all[0]
		for all = all[1:]; len(all) > 0 && all[0].From == r.To; all = all[1:] {
			r.To = all[0].To
		}
		if !r.From.Before(r.To) {
			continue
		}
		s := *set
		i := sort.Search(len(s), func(i int) bool { return !s[i].To.Before(r.From) })
		j := i
		for ; j < len(s) && !r.To.Before(s[j].From); j++ {
			r = hull(r, s[j])
		}
		*set = slices.Replace(s, i, j, r)
	}
}

// Without returns the positions that are not in holes.
func (set Ranges) Without(holes Ranges) (rest Ranges) {
	for _, r := range set {
		for _, hole := range holes.After(r.From) {
			if !hole.From.Before(r.To) {
				break
			}
			if r.From.Before(hole.From) {
				rest = append(rest, cursorfile.Range{From: r.From, To: hole.From})
			}
			r.From = hole.To
		}
		if r.From.Before(r.To) {
			rest = append(rest, r)
		}
	}
	return rest
}

// Count returns the number of records. No range may span segments.
func (set Ranges) Count() (n uint64) {
	for _, r := range set {
		n += r.To.Index - r.From.Index
	}
	return n
}

// CountAtLeast is like Count, but a range may span segments. Such a range counts as one record, and the result is then
// not exact.
func (set Ranges) CountAtLeast() (n uint64, isExact bool) {
	isExact = true
	for _, r := range set {
		if r.From.Segment == r.To.Segment {
			n += r.To.Index - r.From.Index
		} else {
			n++
			isExact = false
		}
	}
	return n, isExact
}
