package segment

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/weir-agent/weir/wab/record"
)

const (
	// GroupHeaderBytes is the size of the header in front of a group's records.
	GroupHeaderBytes = 56
	// GroupOverheadBytes is the most that a group adds to its records and its progress.
	GroupOverheadBytes = GroupHeaderBytes + packedOverhead + align
	// FooterBytes is the size of a footer.
	FooterBytes = 64
	// MaxGroupBytes limits the size of a group, including its header, for writers and readers.
	MaxGroupBytes = 64 << 20
)

// RecordBytes returns the encoded size of a record with an n-byte payload.
func RecordBytes(n int) int64 { return recordOverhead + int64(n) }

// RecordBytesFrom is like RecordBytes for a record of any source.
func RecordBytesFrom(source record.Source, n int) int64 {
	if source > record.MaxSource {
		n++
	}
	return RecordBytes(n)
}

// Group encodes the records of one group commit. The zero value must be Reset before use.
type Group struct {
	// Codec, if not nil, packs the group when it is sealed. Set it before adding records.
	Codec *Codec

	buf      []byte
	progress []byte
	nonce    uint64
	seed     uint32
	first    uint64
	count    int
}

// Reset empties g and binds it to the segment with the given nonce, starting at index first. It
// reuses the buffer.
func (g *Group) Reset(nonce, first uint64) {
	if cap(g.buf) < GroupHeaderBytes {
		g.buf = make([]byte, GroupHeaderBytes, 4096)
	}
	g.buf, g.progress = g.buf[:GroupHeaderBytes], g.progress[:0]
	g.nonce, g.seed, g.first, g.count = nonce, seedOf(nonce), first, 0
}

// Add copies payload, which must be 1 to record.MaxBytes long, into the group. The caller must keep
// Bytes within MaxGroupBytes.
func (g *Group) Add(payload []byte) { g.AddFrom(0, payload) }

// AddFrom is like Add, and tags the record with a source. A non-zero source requires
// Header.Extended, and one above record.MaxSource requires Header.Progress.
func (g *Group) AddFrom(source record.Source, payload []byte) {
	at := len(g.buf)
	if source <= record.MaxSource {
		g.buf = binary.LittleEndian.AppendUint32(g.buf, uint32(len(payload))|uint32(source)<<sourceShift)
		g.buf = append(g.buf, 0, 0, 0, 0)
	} else {
		g.buf = binary.LittleEndian.AppendUint32(g.buf, uint32(len(payload)+1)|1<<wideShift)
		g.buf = append(g.buf, 0, 0, 0, 0, byte(source))
	}
	g.buf = append(g.buf, payload...)
	sum := recordSum(g.buf[at:], g.seed) ^ indexMask(g.seed, g.first+uint64(g.count))
	binary.LittleEndian.PutUint32(g.buf[at+4:], sum)
	g.count++
}

// Rebind recomputes the record checksums for another segment and first index.
func (g *Group) Rebind(nonce, first uint64) {
	g.nonce, g.seed, g.first = nonce, seedOf(nonce), first
	at, index := GroupHeaderBytes, first
	for at < len(g.buf) {
		n := recordOverhead + recordLength(g.buf[at:])
		sum := recordSum(g.buf[at:at+n], g.seed) ^ indexMask(g.seed, index)
		binary.LittleEndian.PutUint32(g.buf[at+4:], sum)
		at += n
		index++
	}
}

// Count returns the number of records.
func (g *Group) Count() int { return g.count }

// First returns the index of the first record.
func (g *Group) First() uint64 { return g.first }

// Bytes returns the length of Seal's result. With a codec it is an upper bound.
func (g *Group) Bytes() int64 {
	n := int64(len(g.buf))
	if len(g.progress) > 0 {
		n += RecordBytes(len(g.progress))
	}
	if g.Codec.Packs() {
		n += packedOverhead
	}
	return alignUp(n, align)
}

// BufferBytes returns the capacity of g's buffer.
func (g *Group) BufferBytes() int { return cap(g.buf) }

// Seal returns the encoded group, to be written at off, a multiple of 8. durable is the offset up
// to which the file is synced, and now is Unix time in nanoseconds. The result is valid until the
// next Reset.
func (g *Group) Seal(off, durable, now int64) []byte {
	records := len(g.buf)
	out := g.appendProgress(g.buf)
	body := len(out) - GroupHeaderBytes
	for len(out)%align != 0 {
		out = append(out, 0)
	}
	g.buf = out[:records]
	binary.LittleEndian.PutUint32(out[0:], groupMagic)
	binary.LittleEndian.PutUint64(out[8:], g.nonce)
	binary.LittleEndian.PutUint64(out[16:], uint64(off))
	binary.LittleEndian.PutUint64(out[24:], g.first)
	binary.LittleEndian.PutUint64(out[32:], uint64(durable))
	binary.LittleEndian.PutUint64(out[40:], uint64(now))
	binary.LittleEndian.PutUint32(out[48:], uint32(body))
	binary.LittleEndian.PutUint32(out[52:], uint32(g.count))
	binary.LittleEndian.PutUint32(out[4:], checksum(g.seed, out[8:GroupHeaderBytes]))
	if g.Codec.Packs() {
		return g.Codec.pack(out, g.nonce, g.seed, off)
	}
	return out
}

// recordSum returns the checksum of an encoded record's length field and payload, without the index
// mask.
func recordSum(rec []byte, seed uint32) uint32 {
	return checksum(checksum(seed, rec[:4]), rec[recordOverhead:])
}

type groupHeader struct {
	first   uint64
	durable int64
	time    int64
	body    int64
	count   uint64
	packed  bool
}

func (h groupHeader) last() uint64 { return h.first + h.count - 1 }

// isGroup reports whether b starts with the magic of a plain or packed group.
func isGroup(b []byte) bool {
	magic := binary.LittleEndian.Uint32(b)
	return magic == groupMagic || magic == packedMagic
}

// parseGroupHeader parses the group header at file offset off. The group must end by limit.
func parseGroupHeader(b []byte, nonce uint64, seed uint32, off, limit int64) (groupHeader, bool) {
	if len(b) < GroupHeaderBytes || !isGroup(b) ||
		binary.LittleEndian.Uint64(b[8:]) != nonce || binary.LittleEndian.Uint64(b[16:]) != uint64(off) ||
		binary.LittleEndian.Uint32(b[4:]) != checksum(seed, b[8:GroupHeaderBytes]) {
		return groupHeader{}, false
	}
	h := groupHeader{
		first:   binary.LittleEndian.Uint64(b[24:]),
		durable: int64(binary.LittleEndian.Uint64(b[32:])),
		time:    int64(binary.LittleEndian.Uint64(b[40:])),
		body:    int64(binary.LittleEndian.Uint32(b[48:])),
		count:   uint64(binary.LittleEndian.Uint32(b[52:])),
		packed:  binary.LittleEndian.Uint32(b) == packedMagic,
	}
	minBody := int64(h.count) * (recordOverhead + 1)
	if h.packed {
		minBody = packedHeader + 1
	}
	ok := h.first > 0 && h.first < 1<<62 && h.count > 0 && h.durable >= 0 && h.durable <= off &&
		h.body >= minBody && h.body <= MaxGroupBytes-GroupHeaderBytes &&
		off+GroupHeaderBytes+h.body <= limit
	return h, ok
}

// A record's first field holds its length, and its source in the bits from sourceShift up. If the bit
// at wideShift is set, the source is instead the first of the bytes that the length counts.
const (
	sourceShift = 29
	wideShift   = 27
)

func recordLength(b []byte) int {
	return int(binary.LittleEndian.Uint32(b) & (1<<sourceShift - 1) &^ (1 << wideShift))
}

// sourceBytes returns 1 if the record at the start of b is wide, and otherwise 0.
func sourceBytes(b []byte) int { return int(binary.LittleEndian.Uint32(b) >> wideShift & 1) }

// payloadOf returns the payload of the record at the start of b, which has length n.
func payloadOf(b []byte, n int64) []byte { return b[recordOverhead+sourceBytes(b) : recordOverhead+n] }

// SourceOf returns the source of the encoded record at the start of b.
func SourceOf(b []byte) record.Source {
	if sourceBytes(b) > 0 {
		return record.Source(b[recordOverhead])
	}
	return record.Source(binary.LittleEndian.Uint32(b) >> sourceShift)
}

// parseRecordLength returns the length of the record at the start of b, and whether it is
// valid and fits into the remaining bytes.
func parseRecordLength(b []byte, remaining int64) (int64, bool) {
	n := int64(recordLength(b))
	payload := n - int64(sourceBytes(b))
	return n, payload >= 1 && payload <= record.MaxBytes && recordOverhead+n <= remaining
}

// Footer marks a segment as complete.
type Footer struct {
	Records uint64 // the index of the last record; 0 for none
	End     int64  // end offset of the last group
	First   int64  // append time of the first group, Unix nanoseconds
	Last    int64  // append time of the last group
	// Back and BackRecords identify the previous non-empty segment, so that its loss is detected.
	// Back is the difference between the segment numbers, and BackRecords is the index of its last
	// record. Both are 0 if there is no such segment or a value does not fit.
	Back, BackRecords uint32
}

// AppendFooter appends the encoding of f for file offset off, a multiple of 8.
func AppendFooter(dst []byte, f Footer, nonce uint64, off int64) []byte {
	var b [FooterBytes]byte
	binary.LittleEndian.PutUint32(b[0:], footerMagic)
	binary.LittleEndian.PutUint64(b[8:], nonce)
	binary.LittleEndian.PutUint64(b[16:], uint64(off))
	binary.LittleEndian.PutUint64(b[24:], f.Records)
	binary.LittleEndian.PutUint64(b[32:], uint64(f.End))
	binary.LittleEndian.PutUint64(b[40:], uint64(f.First))
	binary.LittleEndian.PutUint64(b[48:], uint64(f.Last))
	binary.LittleEndian.PutUint32(b[56:], f.Back)
	binary.LittleEndian.PutUint32(b[60:], f.BackRecords)
	binary.LittleEndian.PutUint32(b[4:], checksum(seedOf(nonce), b[8:]))
	return append(dst, b[:]...)
}

// ParseFooter parses the footer at file offset off.
func ParseFooter(b []byte, nonce uint64, off int64) (Footer, bool) {
	if len(b) < FooterBytes || binary.LittleEndian.Uint32(b) != footerMagic ||
		binary.LittleEndian.Uint64(b[8:]) != nonce || binary.LittleEndian.Uint64(b[16:]) != uint64(off) ||
		binary.LittleEndian.Uint32(b[4:]) != checksum(seedOf(nonce), b[8:FooterBytes]) {
		return Footer{}, false
	}
	f := Footer{
		Records: binary.LittleEndian.Uint64(b[24:]),
		End:     int64(binary.LittleEndian.Uint64(b[32:])),
		First:   int64(binary.LittleEndian.Uint64(b[40:])),
		Last:    int64(binary.LittleEndian.Uint64(b[48:])),

		Back:        binary.LittleEndian.Uint32(b[56:]),
		BackRecords: binary.LittleEndian.Uint32(b[60:]),
	}
	return f, f.End >= HeaderBytes && f.End <= off && f.Records < 1<<62
}

// Segments use CRC-32C (Castagnoli), which CPUs compute in hardware. The wire protocol uses a
// different polynomial.
var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksum returns the CRC-32C of b continued from seed.
func checksum(seed uint32, b []byte) uint32 { return crc32.Update(seed, castagnoli, b) }

// seedOf returns the seed that ties checksums to one segment.
func seedOf(nonce uint64) uint32 {
	var b [8]byte
	binary.LittleEndian.PutUint64(b[:], nonce)
	return checksum(0, b[:])
}

// indexMask ties a record's checksum to its segment and index. It is XORed into the checksum, so
// that a reader can recover the index of an intact record after damage. It must not be linear like
// a CRC: XORing two CRCs with the same seed and input length cancels the seed.
func indexMask(seed uint32, index uint64) uint32 {
	x := index ^ uint64(seed)<<32 ^ uint64(seed)*0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return uint32(x ^ x>>31)
}
