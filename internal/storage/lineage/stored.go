package lineage

import (
	"encoding/binary"
	"math"
)

// Append appends the stored form of l. Each span is its run as a little-endian u32. Each but the last continues with
// a uvarint, the distance of its last number from that of the previous span.
//
// A partial span is followed by its records as a u32, and the distance 0. Version 1.5.0 takes that for a span
// without numbers, and so ignores it.
//
// If that takes more than room bytes, the oldest confirmed segments are assigned to no run. The segments that are on
// disk are never left out, so the result may still be longer.
func Append(b []byte, l Lineage, room int) []byte {
	start := len(b)
	spans := l.spans
	b = appendSpans(b, spans)
	for len(b)-start > room && len(spans) > liveSpans+1 {
		const usualSpanBytes = 5
		excess := (len(b) - start - room + usualSpanBytes - 1) / usualSpanBytes
		dropped := min(excess, len(spans)-liveSpans-1)
		spans = append([]span{{run: noRun, last: spans[dropped].last}}, spans[dropped+1:]...)
		b = appendSpans(b[:start], spans)
	}
	return b
}

func appendSpans(b []byte, spans []span) []byte {
	previous := uint64(0)
	for i, s := range spans {
		b = binary.LittleEndian.AppendUint32(b, s.run)
		if i < len(spans)-1 {
			b = binary.AppendUvarint(b, s.last-previous)
		}
		if s.partial {
			b = binary.LittleEndian.AppendUint32(b, s.records)
			b = binary.AppendUvarint(b, 0)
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
		value := binary.LittleEndian.Uint32(b)
		b = b[4:]
		if len(b) == 0 {
			return Lineage{append(spans, span{run: value, last: math.MaxUint64})}
		}
		distance, n := binary.Uvarint(b)
		if n <= 0 {
			break
		}
		b = b[n:]
		if distance == 0 && len(spans) > 0 {
			spans[len(spans)-1].partial = true
			spans[len(spans)-1].records = value
			continue
		}
		last += distance
		spans = append(spans, span{run: value, last: last})
	}
	return Lineage{}
}
