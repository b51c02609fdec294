package backlog

import (
	"errors"
	"hash/crc32"
	"maps"
	"math/bits"
	"slices"

	"github.com/weir-agent/weir/weida/broker"
)

const (
	// checkpointVersion is the format version of a checkpoint. One with a later version is not used.
	checkpointVersion = 2
	// checkpointPartBytes is how much of a checkpoint one record holds.
	checkpointPartBytes = 256 << 10
)

var errCheckpoint = errors.New("backlog: there is no intact checkpoint")

// checkpoint returns the records that save x. end is the offset that the first of them gets. The ids of
// settled messages follow in ordinary records, so that a replay without the checkpoint finds them.
func (x *index) checkpoint(end int64) [][]byte {
	b := appendNumbers(nil, uint64(end), uint64(len(x.pages)))
	for _, p := range x.pages {
		inexact := uint64(0)
		if p.inexact {
			inexact = 1
		}
		b = appendNumbers(b, uint64(p.first), uint64(p.last-p.first), uint64(p.count), uint64(p.bytes), inexact)
		b = appendNumbers(b, uint64(p.uncharged))
		if p.count <= int(p.last-p.first) { // otherwise all are live
			b = appendNumbers(b, p.live[:(p.last-p.first)/64+1]...)
		}
		b = appendNumbers(b, uint64(len(p.spans)))
		for _, s := range p.spans {
			b = appendNumbers(b, s.from.Segment, s.from.Index, s.to.Segment, s.to.Index, uint64(s.offset))
		}
	}
	attempts := maps.Collect(x.attempts.All())
	b = appendNumbers(b, uint64(len(attempts)))
	for _, seq := range slices.Sorted(maps.Keys(attempts)) {
		b = appendNumbers(b, uint64(seq), attempts[seq])
	}
	settled, live := x.splitIDs()
	b = appendIDs(b, live)
	var records [][]byte
	sum, parts := uint64(crc32.ChecksumIEEE(b)), uint64((len(b)-1)/checkpointPartBytes+1)
	for part := range slices.Chunk(b, checkpointPartBytes) {
		head := appendNumbers(Next(x.next), checkpointVersion, uint64(len(records)), parts, sum)
		records = append(records, append(head, part...))
	}
	records = AppendIDs(records, settled)
	if len(x.arrivals) > 0 {
		records = append(records, arrivalsRecord(x.next, x.liveArrivals()...))
	}
	if x.loss.total > 0 {
		records = append(records, x.loss.record(x.next))
	}
	return records
}

// checkpointReader collects the parts of a checkpoint.
type checkpointReader struct {
	content []byte
	parts   uint64
	version uint64
}

// add takes the next record, and reports whether the checkpoint is whole. It fails with errCheckpoint.
func (c *checkpointReader) add(r *Record) (whole bool, err error) {
	d := decoder{b: r.Rest}
	version, part, parts, sum := d.uvarint(), d.uvarint(), d.uvarint(), d.uvarint()
	known := 1 <= version && version <= checkpointVersion
	if r.Kind != KindNext || d.bad || !known || part != c.parts {
		return false, errCheckpoint
	}
	c.version = version
	c.content = append(c.content, d.b...)
	if c.parts++; c.parts == parts && uint64(crc32.ChecksumIEEE(c.content)) != sum {
		return false, errCheckpoint
	}
	return c.parts == parts, nil
}

// restore fills an empty index from a checkpoint, and returns its offset. It fails with errCheckpoint.
func (x *index) restore(content []byte, version uint64) (offset int64, err error) {
	d := decoder{b: content}
	offset = int64(d.uvarint())
	for n, last := d.uvarint(), broker.Seq(0); n > 0 && !d.bad; n-- {
		p := d.page(version)
		if d.bad || p.first <= last {
			return 0, errCheckpoint
		}
		x.pages, last = append(x.pages, p), p.last
		x.count, x.bytes = x.count+p.count, x.bytes+p.bytes
	}
	for n := d.uvarint(); n > 0 && !d.bad; n-- {
		x.attempted(broker.Seq(d.uvarint()), d.uvarint())
	}
	for len(d.b) > 0 && !d.bad {
		x.ids.add(broker.Seq(d.uvarint()), d.id())
	}
	if d.bad {
		return 0, errCheckpoint
	}
	return offset, nil
}

func (d *decoder) page(version uint64) *page {
	p := &page{first: broker.Seq(d.uvarint())}
	width, count := d.uvarint()+1, d.uvarint()
	p.last, p.count, p.bytes, p.inexact = p.first+broker.Seq(width-1), int(count), int(d.uvarint()), d.uvarint() != 0
	if version == 1 {
		p.inexact = true // its bytes may include whole origins, so Load counts them again
	} else {
		p.uncharged = int(d.uvarint())
	}
	if width > pageSeqs || count == 0 || count > width || p.last < p.first {
		d.bad = true
		return p
	}
	for i := uint64(0); i*64 < width; i++ {
		if p.live[i] = ^uint64(0) >> (64 - min(64, width-i*64)); count < width {
			p.live[i] &= d.uvarint()
		}
		p.count -= bits.OnesCount64(p.live[i])
	}
	d.bad, p.count = d.bad || p.count != 0, int(count)
	for n := d.uvarint(); n > 0 && !d.bad; n-- {
		from, to := Pos{d.uvarint(), d.uvarint()}, Pos{d.uvarint(), d.uvarint()}
		p.spans = append(p.spans, span{from, to, int64(d.uvarint())})
	}
	d.bad = d.bad || len(p.spans) == 0
	return p
}
