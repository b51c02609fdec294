package filesink

import (
	"cmp"
	"maps"
	"slices"
)

// maxSpans bounds a written set. A restart resends only the records of the last second or so.
const maxSpans = 16 << 10

// span is the records From to To of a segment, inclusive.
type span struct {
	Segment string `json:"segment"`
	From    uint64 `json:"from"`
	To      uint64 `json:"to"`
}

// appendRecord adds one record to the end of spans.
func appendRecord(spans []span, segment string, index uint64) []span {
	if n := len(spans); n > 0 && spans[n-1].To+1 == index && spans[n-1].Segment == segment {
		spans[n-1].To++
		return spans
	}
	return append(spans, span{segment, index, index})
}

// written is the set of the records that were written last. The zero value is empty.
type written struct {
	bySegment map[string][]agedSpan // ascending, and not adjacent
	spans     int
	adds      uint64
}

// agedSpan has the number of the add that last extended it.
type agedSpan struct {
	span
	add uint64
}

// search returns the index of the first span that ends at or after index.
func search(spans []agedSpan, index uint64) int {
	i, _ := slices.BinarySearchFunc(spans, index, func(s agedSpan, index uint64) int { return cmp.Compare(s.To, index) })
	return i
}

// overlaps reports whether w has any record of s.
func (w *written) overlaps(s span) bool {
	spans := w.bySegment[s.Segment]
	i := search(spans, s.From)
	return i < len(spans) && spans[i].From <= s.To
}

func (w *written) add(added ...span) {
	if w.bySegment == nil {
		w.bySegment = map[string][]agedSpan{}
	}
	for _, s := range added {
		spans := w.bySegment[s.Segment]
		i := search(spans, max(s.From, 1)-1)
		j := i
		for ; j < len(spans) && spans[j].From <= s.To+1; j++ {
			s.From, s.To = min(s.From, spans[j].From), max(s.To, spans[j].To)
		}
		w.adds++
		w.bySegment[s.Segment] = slices.Replace(spans, i, j, agedSpan{s, w.adds})
		w.spans += 1 - (j - i)
	}
	if w.spans > maxSpans+maxSpans/4 { // forgetting takes a sort, so it waits for many
		newest := w.all()
		*w = written{}
		w.add(newest...)
	}
}

// all returns the maxSpans spans that were extended last, oldest first.
func (w *written) all() (spans []span) {
	aged := slices.Concat(slices.Collect(maps.Values(w.bySegment))...)
	slices.SortFunc(aged, func(a, b agedSpan) int { return cmp.Compare(a.add, b.add) })
	for _, s := range aged[max(0, len(aged)-maxSpans):] {
		spans = append(spans, s.span)
	}
	return spans
}
