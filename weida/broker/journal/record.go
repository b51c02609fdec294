// Package journal is a part of package wabstore, which programs use instead.
//
// It defines the record format shared by the broker's stores. Each change to a queue is written, in
// order, as one or more records. Fold rebuilds the queue's state from them.
//
//	kind  1 byte
//	 1    seq, attempts, id, four labels, body length, first part of the body (older releases)
//	 2    seq, next part of the preceding message's body
//	 3    seq, attempt
//	 4    seq                                 the message is settled
//	 5    (seq, id)…                          ids of settled messages
//	 6    seq, format version                 lower bound for the next message's seq
//	 7    like 1, with broker.Message.Known after the id
//
// Numbers are unsigned varints, ids are 32 bytes, and labels are length-prefixed strings. If the format
// version is missing, it is 1.
package journal

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/weir-agent/weir/weida/broker"
)

// The first byte of a record.
const (
	kindMessageV1 = 1 // seq, attempts, id, labels, body length, first part; written by older releases
	kindPart      = 2 // seq, next part of the preceding message's body
	kindAttempt   = 3 // seq, attempt
	kindSettle    = 4 // seq
	kindIDs       = 5 // (seq, id) of settled messages
	kindNext      = 6 // the next seq, and the format version
	kindMessageV2 = 7 // like kindMessageV1, with broker.Message.Known after the id
)

// version is the format version. It shares a record with the next seq, because readers that predate
// it ignore the rest of that record but refuse an unknown kind.
const version = 1

const (
	// PartBytes is the maximum number of body bytes in one record.
	PartBytes = 1 << 20
	// idsPerRecord bounds a record of kindIDs to about 40 KiB.
	idsPerRecord = 1000
)

// ErrFormat means that a record is intact but not in a format that this version knows.
var ErrFormat = errors.New("journal: unknown or malformed record")

func newRecord(kind byte, numbers ...uint64) []byte {
	b := append(make([]byte, 0, 32), kind)
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

// AppendOp appends the records of a change to dst.
func AppendOp(dst [][]byte, op broker.Op) [][]byte {
	switch op.Kind {
	case broker.OpAdmit:
		return AppendMessage(dst, op.Seq, 0, op.Message)
	case broker.OpAttempt:
		return append(dst, newRecord(kindAttempt, uint64(op.Seq), op.Attempt))
	case broker.OpSettle:
		return append(dst, newRecord(kindSettle, uint64(op.Seq)))
	}
	return dst
}

// Next returns a record that stores the seq of the next message and the format version.
func Next(seq broker.Seq) []byte { return newRecord(kindNext, uint64(seq), version) }

// KnownID is the id of a settled message, kept for deduplication.
type KnownID struct {
	Seq broker.Seq
	ID  broker.ID
}

// AppendIDs appends the records of known ids to dst.
func AppendIDs(dst [][]byte, ids []KnownID) [][]byte {
	for chunk := range slices.Chunk(ids, idsPerRecord) {
		b := newRecord(kindIDs)
		for _, known := range chunk {
			b = append(binary.AppendUvarint(b, uint64(known.Seq)), known.ID[:]...)
		}
		dst = append(dst, b)
	}
	return dst
}

// AppendMessage appends the records of a message to dst, one per PartBytes of body and at least
// one.
func AppendMessage(dst [][]byte, seq broker.Seq, attempts uint64, m *broker.Message) [][]byte {
	b := newRecord(kindMessageV2, uint64(seq), attempts)
	b = append(b, m.ID[:]...)
	b = append(b, m.Known[:]...)
	for _, label := range []string{m.Topic, m.ContentType, m.TraceParent, m.TraceState} {
		b = binary.AppendUvarint(b, uint64(len(label)))
		b = append(b, label...)
	}
	b = binary.AppendUvarint(b, uint64(len(m.Body)))
	body := m.Body
	n := min(len(body), PartBytes)
	dst = append(dst, append(b, body[:n]...))
	for body = body[n:]; len(body) > 0; body = body[n:] {
		n = min(len(body), PartBytes)
		dst = append(dst, append(newRecord(kindPart, uint64(seq)), body[:n]...))
	}
	return dst
}

// decoder reads the fields of a record. It sets bad if the record is malformed.
type decoder struct {
	b   []byte
	bad bool
}

func (c *decoder) uvarint() uint64 {
	n, size := binary.Uvarint(c.b)
	if size <= 0 {
		c.bad = true
		return 0
	}
	c.b = c.b[size:]
	return n
}

func (c *decoder) bytes(n uint64) []byte {
	if n > uint64(len(c.b)) {
		c.bad = true
		return nil
	}
	b := c.b[:n]
	c.b = c.b[n:]
	return b
}

func (c *decoder) id() (id broker.ID) {
	copy(id[:], c.bytes(uint64(len(id))))
	return id
}

// message decodes the first record of a message; hasKnown is true for kindMessageV2. need is the
// number of body bytes still to come. It allocates for the bytes present, not the declared length.
func (c *decoder) message(hasKnown bool) (s broker.Stored, need uint64) {
	s.Seq, s.Attempts = broker.Seq(c.uvarint()), c.uvarint()
	m := &broker.Message{ID: c.id()}
	if hasKnown {
		m.Known = c.id()
	}
	for _, label := range []*string{&m.Topic, &m.ContentType, &m.TraceParent, &m.TraceState} {
		*label = string(c.bytes(c.uvarint()))
	}
	total := c.uvarint()
	m.Body = slices.Clone(c.b) // do not retain the whole read buffer
	if total < uint64(len(c.b)) {
		c.bad = true
		return s, 0
	}
	s.Message = m
	return s, total - uint64(len(c.b))
}

// Holds calls f with the seq of each message or known id in a record. Fold.Record must have
// accepted the record.
func Holds(record []byte, f func(broker.Seq)) {
	c := decoder{b: record[1:]}
	switch record[0] {
	case kindMessageV1, kindMessageV2:
		f(broker.Seq(c.uvarint()))
	case kindIDs:
		for len(c.b) > 0 && !c.bad {
			f(broker.Seq(c.uvarint()))
			c.id()
		}
	}
}
