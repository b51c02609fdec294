// Package lineage says which run of the log wrote each segment number of a shard (wab/README.md, "Merged
// directories"). A cursor stores it, so that its positions never apply to the segments of another data directory.
package lineage

import (
	"cmp"
	"math"
	"slices"

	"github.com/weir-agent/weir/internal/storage/segfile"
)

const (
	// liveSpans is the room for the segments that are on disk: 32 runs, and a gap before each. Any spans before the
	// last liveSpans describe only confirmed segments.
	liveSpans = 64

	anyRun = 0
	noRun  = math.MaxUint32
)

// Lineage is immutable. The zero value knows nothing. It has no methods, because public packages pass it on, and its
// methods would become part of their API.
type Lineage struct {
	spans []span // in ascending order; the last one has no end
}

// span assigns the numbers after the previous span, up to and including last, to a run.
type span struct {
	run  uint32 // the low half of its id, anyRun or noRun
	last uint64
	// partial means that only that many records of the segment last are known, and a file of its name may have more.
	// If it was found unsealed, for example, the directory may be a snapshot whose original went on writing.
	partial bool
	records uint32
}

// Segment is a segment with records that a run has found at its start.
type Segment struct {
	segfile.Name
	Records uint64 // 0 if it cannot be read yet
}

// Past is what a start knows about earlier runs. The fields without a comment are those of the stored cursorfile.State.
type Past struct {
	Lineage      Lineage
	Next, Synced segfile.Position
	// LastNumber is the highest segment number that may have been used. The new run writes only higher ones.
	LastNumber uint64
}

// New returns the lineage of a run that has found these segments, and writes all later ones. It keeps what past knows
// about the confirmed segments, so that a copy of one is recognized long after its file was removed.
func New(past Past, found []Segment, run uint64) Lineage {
	found = slices.SortedStableFunc(slices.Values(found), func(a, b Segment) int {
		return cmp.Compare(a.Number, b.Number)
	})
	spans := confirmedSpans(past, found)
	previous := uint64(0)
	if len(spans) > 0 {
		previous = spans[len(spans)-1].last
	}
	var live []span
	for _, segment := range found {
		if segment.Number <= previous {
			continue
		}
		// A segment that is missing was never confirmed. Without a past, nothing says that the first ones are missing.
		isFirstKnown := !Known(past.Lineage) && len(live) == 0
		if segment.Number > previous+1 && !isFirstKnown {
			live = extend(live, span{run: noRun, last: segment.Number - 1})
		}
		live = extend(live, spanOf(segment, past.Lineage))
		previous = segment.Number
	}
	// A start skips the number of a segment that was only prepared. In a backlog, that must not look like a missing one.
	if len(live) > 0 && past.LastNumber > previous {
		live = append(live, span{run: noRun, last: past.LastNumber})
	}
	live = append(live, span{run: uint32(run), last: math.MaxUint64})
	if excess := len(live) - liveSpans; excess > 0 {
		// The two ends stay, because they cover the numbers that have no file.
		const middle = liveSpans / 2
		live = slices.Delete(live, middle, middle+excess)
		live[middle] = span{run: anyRun, last: live[middle].last}
	}
	for _, s := range live {
		spans = extend(spans, s)
	}
	return Lineage{spans}
}

// confirmedSpans returns the spans of past that its cursor has passed. They end before any segment in found that they
// would exclude.
func confirmedSpans(past Past, found []Segment) []span {
	next := past.Next
	last := next.Segment
	if next.Index <= 1 {
		last = max(last, 1) - 1
	}
	for _, segment := range found {
		if segment.Number >= next.Segment || !Includes(past.Lineage, segment.Name) {
			last = min(last, segment.Number-1)
		}
	}
	spans := upTo(past.Lineage, last)
	// If the segment at the cursor is gone, the cursor was at its end, or somebody has deleted it.
	caughtUp := past.Synced.Before(next)
	if n := len(spans); n > 0 && last == next.Segment && !caughtUp {
		spans[n-1] = limit(spans[n-1], next.Index-1)
	}
	return spans
}

// spanOf returns a span that ends with a segment.
func spanOf(segment Segment, past Lineage) span {
	s := span{run: uint32(segment.Run), last: segment.Number}
	if records, ok := KnownRecords(WithCount(past, segment), segment.Name); ok {
		s = limit(s, records)
	}
	if segment.Suffix != segfile.SealedSuffix {
		s = limit(s, segment.Records)
	}
	return s
}

// WithCount returns l with the records of a segment that could not be read when it was found. Otherwise a copy of that
// segment would seem to have records that the log has never had.
func WithCount(l Lineage, segment Segment) Lineage {
	if known, isPartial := KnownRecords(l, segment.Name); !isPartial || known > 0 {
		return l
	}
	spans := slices.Clone(l.spans)
	spans[indexAt(l, segment.Number)].records = uint32(min(segment.Records, math.MaxUint32))
	return Lineage{spans}
}

// limit returns s with no more than that many known records in its last segment.
func limit(s span, records uint64) span {
	if s.partial {
		records = min(records, uint64(s.records))
	}
	s.partial = true
	s.records = uint32(min(records, math.MaxUint32))
	return s
}

// upTo returns the spans of l for the numbers up to last. A span that accepts any run proves nothing, so it then
// accepts none.
func upTo(l Lineage, last uint64) (spans []span) {
	previous := uint64(0)
	for _, s := range l.spans {
		if previous >= last {
			break
		}
		previous = s.last
		if s.last > last {
			s = span{run: s.run, last: last}
		}
		if s.run == anyRun {
			s.run = noRun
		}
		spans = extend(spans, s)
	}
	return spans
}

// extend appends next to spans, and joins it with the last span if that loses nothing.
func extend(spans []span, next span) []span {
	if n := len(spans); n > 0 && spans[n-1].run == next.run && !spans[n-1].partial {
		spans = spans[:n-1]
	}
	return append(spans, next)
}

// Known reports whether l is not the zero value.
func Known(l Lineage) bool { return len(l.spans) > 0 }

// indexAt returns the index of the span of a segment number. If l is the zero value, there is no such span.
func indexAt(l Lineage, number uint64) int {
	i, _ := slices.BinarySearchFunc(l.spans, number, func(s span, n uint64) int { return cmp.Compare(s.last, n) })
	return i
}

// Previous returns the highest number below the given one that may have a segment, or 0. The numbers in between
// were skipped, or their segments were already gone when l was made.
func Previous(l Lineage, number uint64) uint64 {
	previous := max(number, 1) - 1
	for previous > 0 && spanAt(l, previous).run == noRun {
		i := indexAt(l, previous)
		if i == 0 {
			return 0
		}
		previous = l.spans[i-1].last
	}
	return previous
}

// spanAt returns the span of a segment number. If l is the zero value, that span accepts any run.
func spanAt(l Lineage, number uint64) span {
	i := indexAt(l, number)
	if i == len(l.spans) {
		return span{run: anyRun}
	}
	return l.spans[i]
}

// Excludes reports whether l assigns the number of a segment to another run, or to none.
func Excludes(l Lineage, name segfile.Name) bool {
	run := spanAt(l, name.Number).run
	return run != anyRun && run != uint32(name.Run)
}

// Includes reports whether l assigns the number of a segment to its run, and to no other.
func Includes(l Lineage, name segfile.Name) bool {
	return Known(l) && spanAt(l, name.Number).run == uint32(name.Run)
}

// KnownRecords returns how many records of a segment are known, if a file of its name may have more.
func KnownRecords(l Lineage, name segfile.Name) (records uint64, ok bool) {
	s := spanAt(l, name.Number)
	if !s.partial || s.last != name.Number || s.run != uint32(name.Run) {
		return 0, false
	}
	return uint64(s.records), true
}
