package frame

import (
	"encoding/binary"
	"unicode/utf8"

	"github.com/weir-agent/weir/wab/record"
)

const (
	// MaxBatchRecords is the protocol's limit on records per batch. A daemon may accept fewer.
	MaxBatchRecords = 2048
	// BatchPrefixBytes is the length of a batch body before its first record.
	BatchPrefixBytes = 3
	// BatchRecordOverheadBytes is the size of each record's length prefix in a batch body.
	BatchRecordOverheadBytes = 4

	batchVersion = 1
)

// AppendPushBatch appends a PushBatch frame with a copy of payloads. The caller must pass 1 to
// MaxBatchRecords non-empty payloads, and keep the body within MaxPayloadBytes.
func AppendPushBatch(dst []byte, d record.Durability, payloads ...[]byte) []byte {
	start := len(dst)
	dst = AppendBatch(begin(dst, PushBatch, d), payloads...)
	return finish(dst, start)
}

// AppendBatch appends a batch body: version u8, record count u16 LE, then for each record its
// length as u32 LE and its bytes.
func AppendBatch(dst []byte, payloads ...[]byte) []byte {
	dst = append(dst, batchVersion)
	dst = binary.LittleEndian.AppendUint16(dst, uint16(len(payloads)))
	for _, p := range payloads {
		dst = binary.LittleEndian.AppendUint32(dst, uint32(len(p)))
		dst = append(dst, p...)
	}
	return dst
}

// ParseBatch validates a batch body, in the order that the protocol requires, and appends its
// records to dst. They alias body. On error it returns dst unchanged.
//
// maxRecords limits the count, and maxRecord the size of each record. If they are not positive or
// too large, MaxBatchRecords and MaxPayloadBytes apply. Nothing is allocated based on the declared
// count.
func ParseBatch(dst [][]byte, body []byte, maxRecords, maxRecord int) ([][]byte, error) {
	if len(body) < BatchPrefixBytes {
		return dst, ErrTruncated
	}
	if body[0] != batchVersion {
		return dst, ErrUnsupportedVersion
	}
	count := int(binary.LittleEndian.Uint16(body[1:]))
	if count == 0 {
		return dst, ErrEmptyBatch
	}
	if maxRecords <= 0 || maxRecords > MaxBatchRecords {
		maxRecords = MaxBatchRecords
	}
	if count > maxRecords {
		return dst, ErrTooManyRecords
	}
	limit := uint32(payloadCap(maxRecord))
	rest := body[BatchPrefixBytes:]
	out := dst
	for range count {
		if len(rest) < BatchRecordOverheadBytes {
			return dst, ErrTruncatedRecord
		}
		n := binary.LittleEndian.Uint32(rest)
		rest = rest[BatchRecordOverheadBytes:]
		switch {
		case n == 0:
			return dst, ErrEmptyRecord
		case n > limit:
			return dst, ErrRecordTooLarge
		case len(rest) < int(n):
			return dst, ErrTruncatedRecord
		}
		out = append(out, rest[:n:n])
		rest = rest[n:]
	}
	if len(rest) != 0 {
		return dst, ErrLengthMismatch
	}
	return out, nil
}

const (
	// MaxAckBatchBytes is the largest AckBatch payload.
	MaxAckBatchBytes = ackBatchPrefixBytes + MaxBatchRecords/8

	ackBatchPrefixBytes = 3
	ackBatchVersion     = 1
)

// Bitmap has one bit per record of a batch: bit i is byte i/8, mask 1<<(i%8). A set bit means that
// the record is as durable as requested. A clear bit means that its outcome is unknown.
type Bitmap []byte

// BitmapLen returns the size in bytes of a bitmap for n records.
func BitmapLen(n int) int { return (n + 7) / 8 }

// Get returns bit i, which must be below 8*len(m).
func (m Bitmap) Get(i int) bool { return m[i/8]&(1<<(i%8)) != 0 }

// Set sets bit i, which must be below 8*len(m).
func (m Bitmap) Set(i int) { m[i/8] |= 1 << (i % 8) }

// AppendAckBatch appends an AckBatch frame for n records, 1 to MaxBatchRecords. Bit i is ok(i). ok
// must not be nil.
func AppendAckBatch(dst []byte, n int, ok func(i int) bool) []byte {
	start := len(dst)
	dst = begin(dst, AckBatch, record.Durable)
	dst = AppendAckBatchBody(dst, n, ok)
	return finish(dst, start)
}

// AppendAckBatchBody appends the payload of AppendAckBatch: version u8,
// record_count u16 LE, the bitmap.
func AppendAckBatchBody(dst []byte, n int, ok func(i int) bool) []byte {
	dst = append(dst, ackBatchVersion)
	dst = binary.LittleEndian.AppendUint16(dst, uint16(n))
	at := len(dst)
	for range BitmapLen(n) {
		dst = append(dst, 0)
	}
	bits := Bitmap(dst[at:])
	for i := range n {
		if ok(i) {
			bits.Set(i)
		}
	}
	return dst
}

// ParseAckBatch validates an AckBatch payload against the number of records sent. The returned
// bitmap aliases payload.
func ParseAckBatch(payload []byte, sent int) (Bitmap, error) {
	if len(payload) < ackBatchPrefixBytes {
		return nil, ErrTruncated
	}
	if payload[0] != ackBatchVersion {
		return nil, ErrUnsupportedVersion
	}
	count := int(binary.LittleEndian.Uint16(payload[1:]))
	if count == 0 {
		return nil, ErrEmptyBatch
	}
	bits := Bitmap(payload[ackBatchPrefixBytes:])
	if count != sent || len(bits) != BitmapLen(count) {
		return nil, ErrLengthMismatch
	}
	if used := count % 8; used != 0 && bits[len(bits)-1]>>used != 0 {
		return nil, ErrPaddingNotZero
	}
	return bits, nil
}

// NackBody is the payload of a Nack.
type NackBody struct {
	// Reason may be unassigned. Clients should then report its number and not interpret it.
	Reason Reason
	// Version is the daemon's protocol version if Reason is VersionMismatch, and zero otherwise.
	Version uint8
}

// AppendNack appends a 21-byte Nack frame. VersionMismatch adds one byte for Version.
func AppendNack(dst []byte, r Reason) []byte {
	start := len(dst)
	dst = append(begin(dst, Nack, record.Durable), byte(r))
	if r == VersionMismatch {
		dst = append(dst, Version)
	}
	return finish(dst, start)
}

// ParseNack parses the payload of a Nack. It returns ErrTruncated if that is empty, and
// ErrLengthMismatch if its length is wrong for the reason.
func ParseNack(payload []byte) (NackBody, error) {
	if len(payload) == 0 {
		return NackBody{}, ErrTruncated
	}
	n := NackBody{Reason: Reason(payload[0])}
	want := 1
	if n.Reason == VersionMismatch {
		want = 2
	}
	if len(payload) != want {
		return NackBody{}, ErrLengthMismatch
	}
	if want == 2 {
		n.Version = payload[1]
	}
	return n, nil
}

const (
	// MaxSegmentBytes is the maximum length of a segment name.
	MaxSegmentBytes = 255
	// MaxCoordinateBytes is the largest AckTracked payload.
	MaxCoordinateBytes = coordinateFixedBytes + MaxSegmentBytes

	coordinateFixedBytes = 43
	coordinateVersion    = 1
	coordinateIDAt       = 9
	coordinateLenAt      = 41
)

// AppendAckTracked appends an AckTracked frame. c.Segment must be valid UTF-8, and at most
// MaxSegmentBytes long.
func AppendAckTracked(dst []byte, c record.Coordinate) []byte {
	start := len(dst)
	dst = AppendCoordinate(begin(dst, AckTracked, record.Durable), c)
	return finish(dst, start)
}

// AppendCoordinate appends the payload of an AckTracked: version u8, index u64 LE, record id,
// segment name length u16 LE, segment name.
func AppendCoordinate(dst []byte, c record.Coordinate) []byte {
	dst = append(dst, coordinateVersion)
	dst = binary.LittleEndian.AppendUint64(dst, c.Index)
	dst = append(dst, c.ID[:]...)
	dst = binary.LittleEndian.AppendUint16(dst, uint16(len(c.Segment)))
	return append(dst, c.Segment...)
}

// ParseCoordinate parses a payload of exactly one coordinate, and copies the segment name. It
// accepts an empty name, although a daemon never sends one.
func ParseCoordinate(payload []byte) (record.Coordinate, error) {
	if len(payload) < coordinateFixedBytes {
		return record.Coordinate{}, ErrTruncated
	}
	if payload[0] != coordinateVersion {
		return record.Coordinate{}, ErrUnsupportedVersion
	}
	n := int(binary.LittleEndian.Uint16(payload[coordinateLenAt:]))
	if n > MaxSegmentBytes {
		return record.Coordinate{}, ErrSegmentTooLong
	}
	segment := payload[coordinateFixedBytes:]
	if len(segment) != n {
		return record.Coordinate{}, ErrLengthMismatch
	}
	if !utf8.Valid(segment) {
		return record.Coordinate{}, ErrSegmentNotUtf8
	}
	return record.Coordinate{
		Segment: string(segment),
		Index:   binary.LittleEndian.Uint64(payload[1:]),
		ID:      record.ID(payload[coordinateIDAt:coordinateLenAt]),
	}, nil
}
