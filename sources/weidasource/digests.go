package weidasource

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/internal/storage/batchhash"
	"github.com/weir-agent/weir/wab/record"
)

// docs/spec/format.md, "A hub's digests", specifies these formats.
const (
	digestsVersion = 2
	digestBytes    = 8
	// A progress value has a version and a pageID, and then an offset and a digest for each record.
	valueHeaderBytes = 1 + 8 + 8
	entryBytes       = 2 + digestBytes
)

// pageID identifies pageRecords consecutive positions in one segment of one peer.
type pageID struct{ peer, positions uint64 }

// digests describes records of one page. Their offsets ascend.
type digests struct {
	page    pageID
	entries []entry
}

type entry struct {
	offset uint16 // below pageRecords
	digest uint64
}

// moved returns the entry that the record of e, which is in the page from, would have in another peer's page.
func (e entry) moved(from, to pageID) entry {
	e.digest ^= from.peer ^ to.peer
	return e
}

func hash64(text string) uint64 {
	sum := sha256.Sum256([]byte(text))
	return binary.LittleEndian.Uint64(sum[:])
}

// follows reports whether r can come after previous in one digests.
func follows(r, previous *uplink.Record) bool {
	samePage := r.Head == previous.Head && r.Index/pageRecords == previous.Index/pageRecords
	return samePage && r.Index > previous.Index
}

// digester computes digests. The zero value is ready to use. It is not safe for concurrent use.
type digester struct {
	hasher batchhash.Batch
	ids    [pageRecords]record.ID
}

// of returns the digests of a run in which each record follows the one before.
func (h *digester) of(run []uplink.Record, to audience) digests {
	for i := range run {
		h.hasher.AddID(&h.ids[i], run[i].Segment, run[i].Index, run[i].Payload)
	}
	h.hasher.Flush()
	d := digests{entries: make([]entry, len(run))}
	d.page.peer = to.mark(hash64(run[0].Peer))
	d.page.positions = hash64(fmt.Sprintf("%s\n%d", run[0].Segment, run[0].Index/pageRecords))
	for i := range run {
		// The time tells a resend from a new record with the same position and bytes.
		digest := binary.LittleEndian.Uint64(h.ids[i][:]) ^ uint64(run[i].Appended) ^ d.page.peer
		d.entries[i] = entry{offset: uint16(run[i].Index % pageRecords), digest: digest}
	}
	return d
}

func (d *digests) has(e entry) bool {
	i, found := slices.BinarySearchFunc(d.entries, e, func(a, b entry) int { return cmp.Compare(a.offset, b.offset) })
	return found && d.entries[i] == e
}

// encode returns d as a progress value.
func (d *digests) encode() string {
	b := make([]byte, 0, valueHeaderBytes+len(d.entries)*entryBytes)
	b = append(b, digestsVersion)
	b = binary.LittleEndian.AppendUint64(b, d.page.peer)
	b = binary.LittleEndian.AppendUint64(b, d.page.positions)
	for _, e := range d.entries {
		b = binary.LittleEndian.AppendUint16(b, e.offset)
		b = binary.LittleEndian.AppendUint64(b, e.digest)
	}
	return string(b)
}

// parseDigests is the inverse of encode.
func parseDigests(value string) (d digests, ok bool) {
	b := []byte(value)
	if len(b) < valueHeaderBytes || b[0] != digestsVersion || (len(b)-valueHeaderBytes)%entryBytes != 0 {
		return digests{}, false
	}
	d.page.peer = binary.LittleEndian.Uint64(b[1:])
	d.page.positions = binary.LittleEndian.Uint64(b[9:])
	for encoded := range slices.Chunk(b[valueHeaderBytes:], entryBytes) {
		e := entry{offset: binary.LittleEndian.Uint16(encoded), digest: binary.LittleEndian.Uint64(encoded[2:])}
		if e.offset >= pageRecords {
			return digests{}, false
		}
		d.entries = append(d.entries, e)
	}
	return d, true
}
