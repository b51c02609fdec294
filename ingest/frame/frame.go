// Package frame is the codec of weir wire v1: frames, batch bodies, record
// coordinates and reason codes. It appends to slices and parses slices; it does
// no I/O and starts no goroutine.
//
// This package is not promised to other programs: see docs/reference/compatibility.md.
//
//	Offset  Size  Field
//	 0       4    magic "WEIR"
//	 4       1    version, 1
//	 5       1    message type
//	 6       1    durability
//	 7       1    flags, zero
//	 8       4    payload length n, little-endian, without the CRC
//	12       4    CRC-32 of bytes 0 to 11, little-endian
//	16       n    payload
//	16+n     4    CRC-32 of the payload, little-endian
//
// Parse results alias the input buffer. Every error is an unwrapped
// Verdict, so it can be compared with ==.
package frame

import (
	"encoding/binary"
	"fmt"

	"github.com/klauspost/crc32"

	"github.com/weir-agent/weir/wab/record"
)

const (
	// Version is the only supported protocol version.
	Version = 1
	// HeaderLen is the length of a header in bytes.
	HeaderLen = 16
	// TrailerLen is the length of the payload CRC in bytes.
	TrailerLen = 4
	// Overhead is the size of a frame without its payload.
	Overhead = HeaderLen + TrailerLen
	// MaxPayloadBytes is the protocol's payload limit, 16 MiB.
	MaxPayloadBytes = record.MaxBytes

	magic = "WEIR"
)

// Offsets of the header fields.
const (
	versionAt    = 4
	typeAt       = 5
	durabilityAt = 6
	flagsAt      = 7
	lengthAt     = 8
	headerCrcAt  = 12
)

// Type is the message type of a frame: byte 5 of the header.
type Type uint8

// The message types of weir wire v1, apart from PushNumbered and Progress. The others are unassigned.
const (
	Push                Type = 0x01
	Ack                 Type = 0x02
	Nack                Type = 0x03
	HealthCheck         Type = 0x04
	HealthCheckResponse Type = 0x05
	PushTracked         Type = 0x06
	AckTracked          Type = 0x07
	PushBatch           Type = 0x08
	AckBatch            Type = 0x09
)

// String returns the name that docs/spec/wire.md uses, or the number of an unassigned type.
func (t Type) String() string {
	switch t {
	case Push:
		return "Push"
	case Ack:
		return "Ack"
	case Nack:
		return "Nack"
	case HealthCheck:
		return "HealthCheck"
	case HealthCheckResponse:
		return "HealthCheckResponse"
	case PushTracked:
		return "PushTracked"
	case AckTracked:
		return "AckTracked"
	case PushBatch:
		return "PushBatch"
	case AckBatch:
		return "AckBatch"
	case PushNumbered:
		return "PushNumbered"
	case Progress:
		return "Progress"
	}
	return fmt.Sprintf("Type(%#02x)", uint8(t))
}

// Known reports whether the type is assigned.
func (t Type) Known() bool { return t >= Push && t <= AckBatch || t == PushNumbered || t == Progress }

// Request reports whether a client may send the type.
func (t Type) Request() bool {
	return t == Push || t == HealthCheck || t == PushTracked || t == PushBatch || t == PushNumbered
}

// Reply returns the type of a successful reply to t, or zero if t is not a request.
func (t Type) Reply() Type {
	switch t {
	case Push:
		return Ack
	case HealthCheck:
		return HealthCheckResponse
	case PushTracked:
		return AckTracked
	case PushBatch:
		return AckBatch
	case PushNumbered:
		return Progress
	}
	return 0
}

// retiredDurability is the byte of the tier that was folded into Durable. It is
// accepted and never written.
const retiredDurability = 0x02

// ParseDurability reads a durability byte. The retired 0x02 means Durable.
func ParseDurability(b byte) (record.Durability, bool) {
	switch b {
	case byte(record.Durable), retiredDurability:
		return record.Durable, true
	case byte(record.Buffered):
		return record.Buffered, true
	}
	return 0, false
}

// Header is a parsed header.
type Header struct {
	// Version is set even with ErrVersionMismatch, so that a client can report both versions.
	Version    uint8
	Type       Type
	Durability record.Durability
	// PayloadLen is in bytes and at most the cap that the parser was given, plus
	// MaxNumberingBytes and a position for a PushNumbered.
	PayloadLen int
}

// FrameLen returns the length of the whole frame in bytes.
func (h Header) FrameLen() int { return HeaderLen + h.PayloadLen + TrailerLen }

// ParseHeader parses the header at the start of b, and ignores the rest. It checks the length,
// magic, version, header CRC, type, durability, flags and payload limit, in that order. If
// maxPayload is not positive or too large, MaxPayloadBytes applies.
func ParseHeader(b []byte, maxPayload int) (Header, error) {
	if len(b) < HeaderLen {
		return Header{}, ErrTruncatedFrame
	}
	b = b[:HeaderLen]
	if string(b[:versionAt]) != magic {
		return Header{}, ErrBadMagic
	}
	h := Header{Version: b[versionAt], Type: Type(b[typeAt])}
	if h.Version != Version {
		return Header{Version: h.Version}, ErrVersionMismatch
	}
	if checksum(b[:headerCrcAt]) != binary.LittleEndian.Uint32(b[headerCrcAt:]) {
		return Header{Version: h.Version}, ErrHeaderCrcMismatch
	}
	if !h.Type.Known() {
		return h, ErrUnknownMessageType
	}
	var ok bool
	if h.Durability, ok = ParseDurability(b[durabilityAt]); !ok {
		return h, ErrUnknownDurability
	}
	if b[flagsAt] != 0 {
		return h, ErrReservedFlagsSet
	}
	n, limit := binary.LittleEndian.Uint32(b[lengthAt:]), payloadCap(maxPayload)
	if h.Type == PushNumbered {
		// A record of the largest size must fit, so its batch's framing does not count either.
		limit += MaxNumberingBytes + 1 + MaxPositionBytes + BatchPrefixBytes + BatchRecordOverheadBytes
	}
	if n > uint32(limit) {
		return h, ErrPayloadTooLarge
	}
	h.PayloadLen = int(n)
	return h, nil
}

// ParseRequestHeader is ParseHeader for a daemon. It also rejects reply types
// (ErrUnknownMessageType) and an empty Push or PushTracked (ErrEmptyPayload). An empty PushBatch is
// left to ParseBatch.
func ParseRequestHeader(b []byte, maxPayload int) (Header, error) {
	h, err := ParseHeader(b, maxPayload)
	if err != nil {
		return h, err
	}
	if !h.Type.Request() {
		return h, ErrUnknownMessageType
	}
	if h.PayloadLen == 0 && (h.Type == Push || h.Type == PushTracked) {
		return h, ErrEmptyPayload
	}
	return h, nil
}

// ParseReplyHeader is ParseHeader for a client that sent a request of type sent. It also rejects a
// mismatched type (ErrUnexpectedReply) and a length above MaxReplyBytes (ErrPayloadTooLarge),
// before the caller allocates anything. A reply's durability has no meaning.
func ParseReplyHeader(b []byte, sent Type) (Header, error) {
	h, err := ParseHeader(b, 0)
	if err != nil {
		return h, err
	}
	if h.Type != Nack && h.Type != sent.Reply() {
		return h, ErrUnexpectedReply
	}
	if h.PayloadLen > MaxReplyBytes(h.Type) {
		return h, ErrPayloadTooLarge
	}
	return h, nil
}

// MaxReplyBytes returns the largest payload, in bytes, of a reply of type t.
func MaxReplyBytes(t Type) int {
	switch t {
	case Nack:
		return 2
	case AckTracked:
		return MaxCoordinateBytes
	case AckBatch:
		return MaxAckBatchBytes
	case Progress:
		return standingBytes + MaxPositionBytes
	}
	return 0
}

// ParsePayload verifies and returns the payload of the frame at the start of b, whose header is h.
// The result aliases b. It fails with ErrTruncatedFrame or ErrPayloadCrcMismatch.
func ParsePayload(b []byte, h Header) ([]byte, error) {
	if len(b) < h.FrameLen() {
		return nil, ErrTruncatedFrame
	}
	end := HeaderLen + h.PayloadLen
	payload := b[HeaderLen:end:end]
	if checksum(payload) != binary.LittleEndian.Uint32(b[end:]) {
		return nil, ErrPayloadCrcMismatch
	}
	return payload, nil
}

// Parse parses b, which must hold exactly one frame. The payload aliases b. See ParseHeader for
// maxPayload.
func Parse(b []byte, maxPayload int) (Header, []byte, error) {
	h, err := ParseHeader(b, maxPayload)
	if err != nil {
		return h, nil, err
	}
	if len(b) > h.FrameLen() {
		return h, nil, ErrTrailingBytes
	}
	payload, err := ParsePayload(b, h)
	return h, payload, err
}

func payloadCap(n int) int {
	if n <= 0 || n > MaxPayloadBytes {
		return MaxPayloadBytes
	}
	return n
}

// begin appends a header, leaving the length and CRC to finish.
func begin(dst []byte, t Type, d record.Durability) []byte {
	dst = append(dst, magic...)
	return append(dst, Version, byte(t), byte(d), 0, 0, 0, 0, 0, 0, 0, 0, 0)
}

// finish fills in the header at dst[start:], and appends the CRC of the payload that follows it.
func finish(dst []byte, start int) []byte {
	f := dst[start:]
	payload := f[HeaderLen:]
	binary.LittleEndian.PutUint32(f[lengthAt:], uint32(len(payload)))
	binary.LittleEndian.PutUint32(f[headerCrcAt:], checksum(f[:headerCrcAt]))
	return binary.LittleEndian.AppendUint32(dst, checksum(payload))
}

// Append appends a frame of any type, with a copy of payload. The payload must be valid for the
// type, and at most MaxPayloadBytes long. For replies, d is Durable.
func Append(dst []byte, t Type, d record.Durability, payload []byte) []byte {
	start := len(dst)
	dst = begin(dst, t, d)
	return finish(append(dst, payload...), start)
}

// The two most frequent replies are constant, so they are precomputed.
const (
	ackFrame    = "WEIR\x01\x02\x01\x00\x00\x00\x00\x00\xc9\x47\x4b\x3a\x00\x00\x00\x00"
	healthFrame = "WEIR\x01\x05\x01\x00\x00\x00\x00\x00\x47\x79\xec\xff\x00\x00\x00\x00"
)

// AppendAck appends an Ack frame, 20 bytes.
func AppendAck(dst []byte) []byte { return append(dst, ackFrame...) }

// AppendHealthCheckResponse appends a HealthCheckResponse frame, 20 bytes.
func AppendHealthCheckResponse(dst []byte) []byte { return append(dst, healthFrame...) }

// AppendHealthCheck appends a HealthCheck frame, 20 bytes.
func AppendHealthCheck(dst []byte) []byte {
	return Append(dst, HealthCheck, record.Durable, nil)
}

// checksum returns the CRC-32 of b with the IEEE polynomial, as in zlib, PNG and Ethernet. It is
// zero for empty input.
func checksum(b []byte) uint32 { return crc32.ChecksumIEEE(b) }

// UpdateChecksum continues the CRC-32 of a payload that arrives in parts: start
// with zero, pass each part in order.
func UpdateChecksum(crc uint32, b []byte) uint32 {
	return crc32.Update(crc, crc32.IEEETable, b)
}
