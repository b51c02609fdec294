package cursorfile

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/wab/record"
)

// Receipt says that a consumer has had the records of some sources in some ranges, and still needs the other records
// there. It is what remains of State.Finished when the consumer gains a source.
type Receipt struct {
	Sources record.SourceSet
	Ranges  []Range // in ascending order; replaced, never modified
}

// Has reports whether the receipt covers the record at pos.
func (r Receipt) Has(source record.Source, pos segfile.Position) bool {
	// The search finds the first range that ends after pos.
	i, _ := slices.BinarySearchFunc(r.Ranges, pos, func(each Range, pos segfile.Position) int {
		if pos.Before(each.To) {
			return 1
		}
		return -1
	})
	return r.Sources.Has(source) && i < len(r.Ranges) && !pos.Before(r.Ranges[i].From)
}

// ClipReceipts is Clip for receipts. It leaves out those that become empty.
func ClipReceipts(receipts []Receipt, from, to segfile.Position) (kept []Receipt) {
	for _, r := range receipts {
		r.Ranges = Clip(r.Ranges, from, to)
		if len(r.Ranges) > 0 {
			kept = append(kept, r)
		}
	}
	return kept
}

// keepSources returns the parts of the receipts that are about these sources.
func keepSources(receipts []Receipt, sources []record.Source) (kept []Receipt) {
	for _, r := range receipts {
		common := slices.DeleteFunc(slices.Clone(sources), func(s record.Source) bool { return !r.Sources.Has(s) })
		if len(common) > 0 && len(r.Ranges) > 0 { // a SourceSet cannot be empty
			kept = append(kept, Receipt{Sources: record.SetOf(common...), Ranges: r.Ranges})
		}
	}
	return kept
}

// Version 5 of a slot continues, after the lineage, with the receipts. A reader that knows only an earlier version
// ignores them, and so redelivers those records.
//
//	0  1  version: 5
//	1  2  length of the receipts in bytes
//	3  .. for each receipt: 32 bytes with bit n%8 of byte n/8 for source n, the number of its ranges as a
//	      uvarint, and the ranges as in version 2, except that the first is relative to position 0
//	.  4  CRC-32C as for the routes
const (
	receiptsVersion = 5
	sourceSetBytes  = (math.MaxUint8 + 1) / 8
)

// encodeReceipts returns the receipts of the slot that begins with fields, or nil if there are none.
func encodeReceipts(fields []byte, receipts []Receipt) []byte {
	if len(receipts) == 0 {
		return nil
	}
	b := []byte{receiptsVersion, 0, 0}
	for _, r := range receipts {
		var set [sourceSetBytes]byte
		for n := range math.MaxUint8 + 1 {
			if r.Sources.Has(record.Source(n)) {
				set[n/8] |= 1 << (n % 8)
			}
		}
		b = append(b, set[:]...)
		b = binary.AppendUvarint(b, uint64(len(r.Ranges)))
		var last segfile.Position
		for _, each := range r.Ranges {
			b = appendPosition(b, last, each.From)
			b = appendPosition(b, each.From, each.To)
			last = each.To
		}
	}
	binary.LittleEndian.PutUint16(b[1:], uint16(len(b)-rangesHeader))
	return binary.LittleEndian.AppendUint32(b, routesChecksum(fields, b))
}

// parseReceipts returns the receipts in the body of an intact section, or none if that is malformed.
func parseReceipts(body []byte) (receipts []Receipt) {
	in := positionReader{rest: body}
	for len(in.rest) > 0 {
		if len(in.rest) < sourceSetBytes {
			return nil
		}
		var sources []record.Source
		for n := range math.MaxUint8 + 1 {
			if in.rest[n/8]&(1<<(n%8)) != 0 {
				sources = append(sources, record.Source(n))
			}
		}
		in = positionReader{rest: in.rest[sourceSetBytes:]}
		r := Receipt{Sources: record.SetOf(sources...)}
		for count := in.number(); count > 0 && !in.failed; count-- {
			r.Ranges = append(r.Ranges, Range{From: in.position(), To: in.position()})
		}
		if in.failed || len(sources) == 0 {
			return nil
		}
		receipts = append(receipts, r)
	}
	return receipts
}

// lacksReceipts reports whether the slot that was made of st had no room for its receipts.
func (c *File) lacksReceipts(slot []byte, st State) bool {
	if len(st.Receipts) == 0 {
		return false
	}
	stored, _, _ := c.parseSlot(slot)
	return len(stored.Receipts) == 0
}
