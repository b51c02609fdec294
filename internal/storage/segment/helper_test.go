package segment_test

import (
	"bytes"
	"flag"
	"os"
	"path/filepath"
	"testing"

	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/wab/record"
)

const (
	testNonce = 0x1122334455667788
	testTime  = 1_700_000_000_000_000_000
)

var update = flag.Bool("update", false, "write the golden files")

// golden compares got with a file in testdata.
func golden(t *testing.T, name string, got []byte) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if *update {
		if err := os.MkdirAll("testdata", 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("%s: the format has changed: old data could not be read", name)
	}
}

// testSegment is an encoded segment and its expected contents.
type testSegment struct {
	bytes   []byte
	records []string // record i has index i+1
	group   []int    // the group that record i is in
	end     int64    // end of the last group
}

func testHeader(nonce uint64) segment.Header {
	return segment.Header{Run: 0xfeedface, Shard: 3, Number: 7, Nonce: nonce, Created: testTime}
}

// sourceOf returns the source that write assigns to a record.
func sourceOf(index uint64) record.Source {
	if index%3 == 0 {
		return record.Source(255 - index) // wide
	}
	return record.Source(index % (uint64(record.MaxSource) + 1))
}

// write encodes a segment with the given groups, with narrow and wide sources. Every other group
// starts a new sector, as it would after a sync.
func write(nonce uint64, footer bool, groups ...[]string) testSegment {
	return writeFrom(sourceOf, nonce, footer, groups...)
}

func writeFrom(source func(index uint64) record.Source, nonce uint64, footer bool, groups ...[]string) testSegment {
	w := testSegment{bytes: segment.AppendHeader(nil, testHeader(nonce))}
	var g segment.Group
	durable := int64(segment.HeaderBytes)
	for i, payloads := range groups {
		off := int64(len(w.bytes))
		if i%2 == 0 {
			off = segment.SectorUp(off)
			durable = int64(len(w.bytes))
		}
		w.bytes = append(w.bytes, make([]byte, off-int64(len(w.bytes)))...)
		g.Reset(nonce, uint64(len(w.records))+1)
		for _, p := range payloads {
			w.records = append(w.records, p)
			g.AddFrom(source(uint64(len(w.records))), []byte(p))
			w.group = append(w.group, i)
		}
		w.bytes = append(w.bytes, g.Seal(off, durable, testTime+int64(i))...)
	}
	w.end = int64(len(w.bytes))
	if footer {
		off := segment.SectorUp(w.end)
		w.bytes = append(w.bytes, make([]byte, off-w.end)...)
		foot := segment.Footer{
			Records: uint64(len(w.records)), End: w.end, First: testTime,
			Last: testTime + int64(len(groups)),
		}
		w.bytes = segment.AppendFooter(w.bytes, foot, nonce, off)
	}
	return w
}

// scan returns all items in b. It gives the scanner only the bytes it asks for, and checks that it
// stays in bounds.
func scan(t testing.TB, b []byte, nonce uint64) []segment.Item {
	t.Helper()
	limit := int64(len(b))
	sc := segment.NewScanner(nonce, segment.HeaderBytes, 1, limit)
	var items []segment.Item
	end := int64(0) // end of the bytes given to the scanner
	var run []byte  // records returned by Run; Next must return the same ones
	left := 0
	for calls := 0; ; calls++ {
		if calls > 3*len(b)+16 {
			t.Fatalf("the scanner does not terminate: %d calls for %d bytes", calls, len(b))
		}
		from := sc.Offset()
		given := b[min(from, limit):max(end, min(from, limit))]
		if left == 0 {
			ahead := *sc
			left, run = ahead.Run(given, 3, 1<<10)
			if ahead.Offset() != from+int64(len(run)) || ahead.Index() != sc.Index()+uint64(left) {
				t.Fatalf("a run of %d records, %d bytes, went from record %d at %d to %d at %d", left, len(run),
					sc.Index(), from, ahead.Index(), ahead.Offset())
			}
		}
		index := sc.Index()
		it, need := sc.Next(given)
		if left > 0 {
			var payload []byte
			from := segment.SourceOf(run)
			payload, run = segment.NextPayload(run)
			left--
			if it.Kind != segment.Record || it.Index != index || it.Time != sc.Time() || it.Source != from ||
				!bytes.Equal(it.Payload, payload) {
				t.Fatalf("a run has record %d of %d bytes, Next has %+v", index, len(payload), it)
			}
			if left == 0 && len(run) > 0 {
				t.Fatalf("%d bytes left after a run", len(run))
			}
		}
		if off := sc.Offset(); off > max(limit, segment.HeaderBytes) || off < from {
			t.Fatalf("the scanner went from %d to %d, its limit is %d", from, off, limit)
		} else if need > 0 {
			if off+int64(need) <= end || off+int64(need) > limit {
				t.Fatalf("at %d the scanner needs %d bytes; it had them up to %d, the limit is %d", off, need, end,
					limit)
			}
			end = off + int64(need)
			continue
		}
		if it.Kind == segment.Record {
			it.Payload = bytes.Clone(it.Payload)
		}
		if it.Off < 0 || it.Len < 0 || it.Kind != segment.End && it.Off+it.Len > limit {
			t.Fatalf("an item outside of the segment: %+v", it)
		}
		items = append(items, it)
		if it.Kind == segment.End || it.Kind == segment.Complete || it.Kind == segment.Tail {
			return items
		}
	}
}

// checkRecords checks that items contains only written records, in order and without duplicates. It
// returns the missing indexes.
func (w testSegment) checkRecords(t testing.TB, items []segment.Item) (missing []uint64) {
	t.Helper()
	next := uint64(1)
	for _, it := range items {
		if it.Kind != segment.Record {
			continue
		}
		if it.Index < next || it.Index > uint64(len(w.records)) {
			t.Fatalf("record %d after %d, of %d: invented", it.Index, next-1, len(w.records))
		}
		if string(it.Payload) != w.records[it.Index-1] {
			t.Fatalf("record %d reads as %.40q, was written as %.40q", it.Index, it.Payload, w.records[it.Index-1])
		}
		for ; next < it.Index; next++ {
			missing = append(missing, next)
		}
		next++
	}
	for ; next <= uint64(len(w.records)); next++ {
		missing = append(missing, next)
	}
	return missing
}

// oneGroup reports whether the missing records all belong to one group.
func (w testSegment) oneGroup(missing []uint64) bool {
	for _, i := range missing {
		if w.group[i-1] != w.group[missing[0]-1] {
			return false
		}
	}
	return true
}

// reportedLost returns the number of records that a scan reported as lost.
func reportedLost(items []segment.Item) (lost uint64) {
	for _, it := range items {
		if it.Kind == segment.Damage {
			lost += it.Lost
		}
	}
	return lost
}
