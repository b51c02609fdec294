package filesink

import (
	"cmp"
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
	bySegment map[string][]span // ascending, and not adjacent
	segments  []string          // in the order of their first record
	spans     int
}

// search returns the index of the first span that ends at or after index.
func search(spans []span, index uint64) int {
	i, _ := slices.BinarySearchFunc(spans, index, func(s span, index uint64) int { return cmp.Compare(s.To, index) })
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
		w.bySegment = map[string][]span{}
	}
	for _, s := range added {
		spans, known := w.bySegment[s.Segment]
		if !known {
			w.segments = append(w.segments, s.Segment)
		}
		i := search(spans, max(s.From, 1)-1)
		j := i
		for ; j < len(spans) && spans[j].From <= s.To+1; j++ {
			s.From, s.To = min(s.From, spans[j].From), max(s.To, spans[j].To)
		}
		w.bySegment[s.Segment], w.spans = slices.Replace(spans, i, j, s), w.spans+1-(j-i)
	}
	for w.spans > maxSpans { // forget the oldest
		oldest := w.segments[0]
		drop := min(w.spans-maxSpans, len(w.bySegment[oldest]))
		if w.bySegment[oldest], w.spans = w.bySegment[oldest][drop:], w.spans-drop; len(w.bySegment[oldest]) == 0 {
			delete(w.bySegment, oldest)
			w.segments = w.segments[1:]
		}
	}
}

func (w *written) all() (spans []span) {
	for _, segment := range w.segments {
		spans = append(spans, w.bySegment[segment]...)
	}
	return spans
}
