package wab

import (
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab/record"
)

// For any groups, limits and end position, Next returns every record once, in order and unchanged,
// and respects the limits.
func TestNextRespectsLimits(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		l := openTest(t, vfstest.NewDisk(), Options{SegmentBytes: MinSegmentBytes})
		defer l.Close()
		s := l.Shards()[0]
		var want []record.Coordinate
		var payloads []string
		size := rapid.OneOf(rapid.IntRange(1, 300), rapid.IntRange(segfile.SlabBytes-20, segfile.SlabBytes+20),
			rapid.Just(segfile.WindowBytes+1))
		for range rapid.IntRange(1, 4).Draw(rt, "groups") {
			var group []string
			for range rapid.IntRange(1, 12).Draw(rt, "records") {
				group = append(group, strings.Repeat(string(rune('a'+(len(payloads)+len(group))%26)),
					size.Draw(rt, "size")))
			}
			want = append(want, push(t, s, record.Durable, group...)...)
			payloads = append(payloads, group...)
		}
		from, _ := s.Cursor()
		r := s.NewReader(from)
		defer r.Close()
		var all []record.Record
		for len(all) < len(want) {
			maxRecords, maxBytes := rapid.IntRange(1, 9).Draw(rt, "maxRecords"), rapid.OneOf(rapid.IntRange(1, 1000),
				rapid.IntRange(1, 1<<20)).Draw(rt, "maxBytes")
			var end Position
			stop := len(want)
			if rapid.Bool().Draw(rt, "ends") {
				stop = rapid.IntRange(len(all)+1, len(want)).Draw(rt, "end")
				end = positionAfter(s, want[stop-1])
			}
			had := len(all)
			var err error
			if all, err = r.Next(all, maxRecords, maxBytes, end); err != nil {
				rt.Fatal(err)
			}
			size := 0
			for _, rec := range all[had:] {
				size += len(rec.Payload)
			}
			switch n := len(all) - had; {
			case n == 0 || n > maxRecords || n > 1 && size > maxBytes || len(all) > stop:
				rt.Fatalf("%d records of %d bytes, bounds %d and %d, up to record %d of %d", n, size, maxRecords,
					maxBytes, stop, len(all))
			case n < maxRecords && len(all) < stop && size+len(payloads[len(all)]) <= maxBytes:
				rt.Fatalf("%d records of %d bytes, but limits %d and %d allow another", n, size, maxRecords,
					maxBytes)
			}
			at := r.Position()
			if at.Before(positionAfter(s, want[len(all)-1])) || len(all) < len(want) &&
				!at.Before(positionAfter(s, want[len(all)])) {
				rt.Fatalf("position %v after record %v", at, want[len(all)-1])
			}
		}
		for i, rec := range all {
			if rec.Coordinate != want[i] || string(rec.Payload) != payloads[i] ||
				cap(rec.Payload) != len(rec.Payload) {
				rt.Fatalf("record %d is %+v with %d bytes, want %+v with %d", i, rec.Coordinate, len(rec.Payload),
					want[i], len(payloads[i]))
			}
		}
	})
}

func positionAfter(s *Shard, c record.Coordinate) Position {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.segs {
		if f.addr == c.Segment {
			return Position{Segment: f.number, Index: c.Index + 1}
		}
	}
	return Position{}
}
