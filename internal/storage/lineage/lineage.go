// Package lineage says which run of the log wrote each segment number of a shard (wab/README.md, "Merged
// directories"). A cursor stores it, so that its positions never apply to the segments of another data directory.
package lineage

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"

	"github.com/weir-agent/weir/wab/segfile"
)

const (
	// maxSpans keeps a lineage below a tenth of a cursor's slot.
	maxSpans = 32
	anyRun   = 0
)

// Lineage is immutable. The zero value knows nothing. It has no methods, because public packages pass it on, and its
// methods would become part of their API.
type Lineage struct {
	spans []span // in ascending order; the last one has no end
}

// span assigns the numbers after the previous span, up to and including last, to a run.
type span struct {
	run  uint32 // the low half of its id, or anyRun
	last uint64
}

// New returns the lineage of a run that has found these segments, and writes all later ones.
func New(found []segfile.Name, run uint64) Lineage {
	byNumber := func(a, b segfile.Name) int { return cmp.Compare(a.Number, b.Number) }
	var spans []span
	for _, name := range slices.SortedStableFunc(slices.Values(found), byNumber) {
		if n := len(spans); n > 0 && spans[n-1].run == uint32(name.Run) {
			spans = spans[:n-1]
		}
		spans = append(spans, span{run: uint32(name.Run), last: name.Number})
	}
	spans = append(spans, span{run: uint32(run), last: math.MaxUint64})
	if excess := len(spans) - maxSpans; excess > 0 {
		// The two ends stay, because they cover the numbers that have no file.
		const middle = maxSpans / 2
		spans = slices.Delete(spans, middle, middle+excess)
		spans[middle].run = anyRun
	}
	return Lineage{spans}
}

// Known reports whether l is not the zero value.
func Known(l Lineage) bool { return len(l.spans) > 0 }

// Excludes reports whether l assigns the number of a segment to another run.
func Excludes(l Lineage, name segfile.Name) bool {
	for _, s := range l.spans {
		if name.Number <= s.last {
			return s.run != anyRun && s.run != uint32(name.Run)
		}
	}
	return false
}

// Append appends the stored form of l. Each span is its run as a little-endian u32. Each but the last continues with
// a uvarint, the distance of its last number from that of the previous span.
func Append(b []byte, l Lineage) []byte {
	previous := uint64(0)
	for i, s := range l.spans {
		b = binary.LittleEndian.AppendUint32(b, s.run)
		if i < len(l.spans)-1 {
			b = binary.AppendUvarint(b, s.last-previous)
		}
		previous = s.last
	}
	return b
}

// Parse is the inverse of Append. It returns the zero value if b is invalid.
func Parse(b []byte) Lineage {
	var spans []span
	last := uint64(0)
	for len(b) >= 4 {
		run := binary.LittleEndian.Uint32(b)
		b = b[4:]
		if len(b) == 0 {
			return Lineage{append(spans, span{run: run, last: math.MaxUint64})}
		}
		distance, n := binary.Uvarint(b)
		if n <= 0 {
			break
		}
		b = b[n:]
		last += distance
		spans = append(spans, span{run: run, last: last})
	}
	return Lineage{}
}
