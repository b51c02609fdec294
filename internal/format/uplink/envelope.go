// Package uplink has the two formats in which a record keeps its origin: the batch that carries it between
// programs (docs/weida/protocol.md, "Record batches"), and the envelope in which a hub or a broker stores it
// (docs/spec/format.md, "The forwarded record").
package uplink

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/weir-agent/weir/wab/record"
)

const (
	envelopeVersion = 1
	// MaxNameBytes limits each name of a Head.
	MaxNameBytes = 255
	// HopBytes is what each weir adds to Via.
	HopBytes = 8
	// MaxHops is the number of weirs that Via can list.
	MaxHops = 100
	// MaxEnvelopeBytes is more than any envelope takes, besides its details.
	MaxEnvelopeBytes = 2 << 10
	// MaxDetailsBytes limits Record.Details.
	MaxDetailsBytes = 4 << 10
	// kindWithDetails is the code for a record.KindPayload that has details.
	kindWithDetails = 3
)

// Head is what the records of one segment and source have in common.
type Head struct {
	record.Origin
	// Segment is the first weir's. It is empty for a message that came without a position.
	Segment string
	// HasDetails says that the records have Details. Only those of record.KindPayload can.
	HasDetails bool
}

func (h *Head) kindCode() byte {
	if h.HasDetails {
		return kindWithDetails
	}
	return byte(h.Kind)
}

// Record is a record on its way from the first weir.
type Record struct {
	*Head
	Index uint64
	// Appended is the first weir's time in Unix nanoseconds, or 0 if it is unknown.
	Appended int64
	// ID is set only without a Segment, and may be zero even then. With one, the id is computed.
	ID      record.ID
	Payload []byte
	// Details says where and when a line was written; see record.Record.Details.
	Details []byte
}

func appendDetails(b []byte, r *Record) []byte {
	if !r.HasDetails {
		return b
	}
	b = binary.AppendUvarint(b, uint64(len(r.Details)))
	return append(b, r.Details...)
}

func (c *cursor) details(h *Head) []byte {
	if !h.HasDetails {
		return nil
	}
	return c.bytes(c.number(MaxDetailsBytes, "length of the details"))
}

func appendHead(b []byte, h *Head) []byte {
	b = append(b, h.kindCode())
	for _, text := range [...]string{h.Segment, h.Host, h.Source, h.Peer, h.Via} {
		b = binary.AppendUvarint(b, uint64(len(text)))
		b = append(b, text...)
	}
	return b
}

func (c *cursor) head() *Head {
	h := new(Head)
	if kind := c.number(kindWithDetails, "kind"); kind == kindWithDetails {
		h.HasDetails = true
	} else {
		h.Kind = record.Kind(kind)
	}
	for _, name := range [...]*string{&h.Segment, &h.Host, &h.Source, &h.Peer} {
		*name = string(c.bytes(c.number(MaxNameBytes, "length of a name")))
		if !IsName(*name) {
			c.fail(errors.New("a name is not plain UTF-8 text"))
		}
	}
	h.Via = string(c.bytes(c.number(MaxHops*HopBytes, "length of the list of hops")))
	if len(h.Via)%HopBytes != 0 {
		c.fail(errors.New("the list of hops is cut"))
	}
	return h
}

// IsName reports whether a Head can hold text as a name. Sinks put names into headers and text columns.
func IsName(text string) bool {
	for _, c := range []byte(text) {
		if c < ' ' || c == 0x7f {
			return false
		}
	}
	return len(text) <= MaxNameBytes && utf8.ValidString(text)
}

// Hop returns the entry in Via for the weir that sends with that key, and whose log has that instance id. Neither is
// unique alone: machines made from one image share the instance, and hubs behind one address share the key.
func Hop(key string, instance uint64) string {
	sum := sha256.Sum256(binary.LittleEndian.AppendUint64([]byte(key), instance))
	return string(sum[:HopBytes])
}

// Passed reports whether Via lists hop.
func (h *Head) Passed(hop string) bool {
	for via := h.Via; via != ""; via = via[HopBytes:] {
		if via[:HopBytes] == hop {
			return true
		}
	}
	return false
}

// Envelopes writes and reads envelopes. It remembers the last head, because neighbours mostly share it. The
// zero value is ready to use. It is not safe for concurrent use.
type Envelopes struct {
	head   *Head
	prefix []byte // the version and head
}

func (e *Envelopes) use(h *Head) {
	if h != e.head {
		e.head = h
		e.prefix = appendHead(append(e.prefix[:0], envelopeVersion), h)
	}
}

// Size returns at least the length of the envelope of r.
func (e *Envelopes) Size(r *Record) int {
	e.use(r.Head)
	size := len(e.prefix) + 8
	if r.HasDetails {
		size += binary.MaxVarintLen16 + len(r.Details)
	}
	if r.Segment == "" {
		return size + len(r.ID)
	}
	return size + binary.MaxVarintLen64
}

// Append appends the envelope of r, without the payload.
func (e *Envelopes) Append(b []byte, r *Record) []byte {
	e.use(r.Head)
	b = append(b, e.prefix...)
	b = binary.LittleEndian.AppendUint64(b, uint64(r.Appended))
	if r.Segment == "" {
		b = append(b, r.ID[:]...)
	} else {
		b = binary.AppendUvarint(b, r.Index)
	}
	return appendDetails(b, r)
}

// Parse reads the envelope at the start of stored. The rest is the payload.
func (e *Envelopes) Parse(stored []byte) (Record, error) {
	c := cursor{rest: stored}
	if e.head == nil || !c.skip(e.prefix) {
		if !c.skip([]byte{envelopeVersion}) {
			return Record{}, fmt.Errorf("forwarded record: it is not of version %d: upgrade weir", envelopeVersion)
		}
		head := c.head()
		if c.err != nil {
			return Record{}, fmt.Errorf("forwarded record: %w", c.err)
		}
		e.use(head)
	}
	r := Record{Head: e.head}
	var time [8]byte
	copy(time[:], c.bytes(8))
	r.Appended = int64(binary.LittleEndian.Uint64(time[:]))
	if r.Segment == "" {
		copy(r.ID[:], c.bytes(uint64(len(r.ID))))
	} else {
		r.Index = c.number(maxIndex, "index")
	}
	r.Details = c.details(r.Head)
	if c.err != nil {
		return Record{}, fmt.Errorf("forwarded record: %w", c.err)
	}
	r.Payload = c.rest
	return r, nil
}
