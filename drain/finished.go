package drain

import (
	"slices"
	"sort"

	"github.com/weir-agent/weir/wab"
)

// ranges is a set of positions. Its ranges are ascending and do not touch.
type ranges []wab.Range

// after returns the index of the first range that ends after p.
func (set ranges) after(p wab.Position) int {
	return sort.Search(len(set), func(i int) bool { return p.Before(set[i].To) })
}

// has reports whether the record at p is in the set.
func (set ranges) has(p wab.Position) bool {
	i := set.after(p)
	return i < len(set) && !p.Before(set[i].From)
}

// overlaps reports whether any part of r is in the set.
func (set ranges) overlaps(r wab.Range) bool {
	i := set.after(r.From)
	return i < len(set) && set[i].From.Before(r.To)
}

// skip returns the first position at or after p that is not in the set.
func (set ranges) skip(p wab.Position) wab.Position {
	if set.has(p) {
		return set[set.after(p)].To
	}
	return p
}

// add adds the given ranges, which are ascending.
func (set *ranges) add(all ...wab.Range) {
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
			r = wab.Range{From: first(r.From, s[j].From), To: last(r.To, s[j].To)}
		}
		*set = slices.Replace(s, i, j, r)
	}
}

// gaps returns the parts of r that are not in the set.
func (set ranges) gaps(r wab.Range) (gaps ranges) {
	for _, have := range set[set.after(r.From):] {
		if end := first(have.From, r.To); r.From.Before(end) {
			gaps = append(gaps, wab.Range{From: r.From, To: end})
		}
		r.From = have.To
	}
	if r.From.Before(r.To) {
		gaps = append(gaps, r)
	}
	return gaps
}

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
func (l layout) within(set ranges) (part layout) {
	for _, r := range set {
		for _, seg := range l[ranges(l).after(r.From):] {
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
