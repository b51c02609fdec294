package frame

import (
	"encoding/binary"
	"math"

	"github.com/weir-agent/weir/wab/record"
)

// The message types of docs/spec/wire.md, "Numbered pushes".
const (
	PushNumbered Type = 0xF0
	Progress     Type = 0xF1
)

const (
	// MaxNameBytes limits the name of a producer.
	MaxNameBytes = 255
	// MaxPositionBytes limits a producer's position.
	MaxPositionBytes = 255
	// MaxNumberingBytes is the most that precedes the batch in a PushNumbered, apart from a position and
	// its length. None of this counts against the payload limit.
	MaxNumberingBytes = numberingBytes + MaxNameBytes
	// ProgressBytes is the length of the payload of a Progress without a Standing.
	ProgressBytes = 10

	standingBytes   = ProgressBytes + 16
	numberingBytes  = 27
	numberedVersion = 1

	flagOldest   = 1
	flagResent   = 2
	flagClaim    = 4
	flagPosition = 16
	knownFlags   = flagOldest | flagResent | flagClaim | flagPosition
)

// Numbering is the start of a PushNumbered payload.
type Numbering struct {
	// Token is random for each instance of a producer. It identifies one that has no Name.
	Token [16]byte
	Name  string
	// First is the number of the batch's first record, from 1. A frame with 0 has no batch, and asks
	// for the producer's progress.
	First  uint64
	Oldest bool // no earlier record awaits its outcome
	Resent bool // an earlier attempt may have stored the first record
	Claim  bool // in a question: fence the other instances of this name
	// Positioned requires a Name. The frame then has a Position, which may be empty, and a question
	// is answered with a Standing.
	Positioned bool
	Position   string
}

// AppendPushNumbered appends a PushNumbered frame. n.Name has at most MaxNameBytes, and n.Position
// MaxPositionBytes. payloads is empty if n.First is 0, and otherwise as for AppendPushBatch.
func AppendPushNumbered(dst []byte, d record.Durability, n Numbering, payloads ...[]byte) []byte {
	start, flags := len(dst), byte(0)
	if n.Oldest {
		flags |= flagOldest
	}
	if n.Resent {
		flags |= flagResent
	}
	if n.Claim {
		flags |= flagClaim
	}
	if n.Positioned {
		flags |= flagPosition
	}
	dst = append(append(begin(dst, PushNumbered, d), numberedVersion, flags), n.Token[:]...)
	dst = append(append(binary.LittleEndian.AppendUint64(dst, n.First), byte(len(n.Name))), n.Name...)
	if n.Positioned {
		dst = append(append(dst, byte(len(n.Position))), n.Position...)
	}
	if n.First > 0 {
		dst = AppendBatch(dst, payloads...)
	}
	return finish(dst, start)
}

// ParseNumbering parses the start of a PushNumbered payload, and returns the rest for ParseBatch.
func ParseNumbering(payload []byte) (n Numbering, batch []byte, err error) {
	if len(payload) < numberingBytes || len(payload) < numberingBytes+int(payload[26]) {
		return n, nil, ErrTruncated
	}
	flags, end := payload[1], numberingBytes+int(payload[26])
	n = Numbering{
		Token: [16]byte(payload[2:18]), First: binary.LittleEndian.Uint64(payload[18:]),
		Name:   string(payload[numberingBytes:end]),
		Oldest: flags&flagOldest != 0, Resent: flags&flagResent != 0, Claim: flags&flagClaim != 0,
		Positioned: flags&flagPosition != 0,
	}
	batch = payload[end:]
	switch {
	case payload[0] != numberedVersion:
		return n, batch, ErrUnsupportedVersion
	case flags&^knownFlags != 0:
		return n, batch, ErrReservedFlagsSet
	}
	if n.Positioned {
		if len(batch) == 0 || len(batch) <= int(batch[0]) {
			return n, nil, ErrTruncated
		}
		end = 1 + int(batch[0])
		n.Position, batch = string(batch[1:end]), batch[end:]
	}
	switch {
	case n.First == 0 && len(batch) > 0, n.First > math.MaxInt64, n.Positioned && n.Name == "":
		return n, batch, ErrLengthMismatch
	}
	return n, batch, nil
}

// Status is the outcome of a PushNumbered that got no Nack.
type Status uint8

const (
	// Stored means that the records are as durable as requested. It is also the status of an answer.
	Stored Status = iota
	// MaybeTwice means that they are stored, and that the daemon cannot rule out an earlier copy.
	MaybeTwice
	// Fenced means that another instance has taken the name. This frame stored nothing.
	Fenced
)

// AppendProgress appends a Progress frame. number is that of the request's last record, or the
// answer to a question.
func AppendProgress(dst []byte, s Status, number uint64) []byte {
	start := len(dst)
	dst = append(begin(dst, Progress, record.Durable), numberedVersion, byte(s))
	return finish(binary.LittleEndian.AppendUint64(dst, number), start)
}

// ParseProgress parses the payload of a Progress.
func ParseProgress(payload []byte) (s Status, number uint64, err error) {
	switch {
	case len(payload) < ProgressBytes:
		return 0, 0, ErrTruncated
	case payload[0] != numberedVersion || Status(payload[1]) > Fenced:
		return 0, 0, ErrUnsupportedVersion
	case len(payload) > ProgressBytes:
		return 0, 0, ErrLengthMismatch
	}
	return Status(payload[1]), binary.LittleEndian.Uint64(payload[2:]), nil
}

// Standing is how far a named producer has come. It answers a question that is Positioned.
type Standing struct {
	// Last is the number of its last stored record, or 0.
	Last uint64
	// Position is the latest one that was stored with a record, or empty.
	Position string
	// Refused counts the records before Last that are not stored, and LastRefused is the number of the
	// latest of them, or 0.
	Refused, LastRefused uint64
}

// AppendStanding appends a Progress frame that carries a Standing.
func AppendStanding(dst []byte, s Status, at Standing) []byte {
	start := len(dst)
	dst = append(begin(dst, Progress, record.Durable), numberedVersion, byte(s))
	dst = binary.LittleEndian.AppendUint64(dst, at.Last)
	dst = binary.LittleEndian.AppendUint64(dst, at.Refused)
	dst = binary.LittleEndian.AppendUint64(dst, at.LastRefused)
	return finish(append(dst, at.Position...), start)
}

// ParseStanding parses the payload of a Progress that carries a Standing.
func ParseStanding(payload []byte) (Status, Standing, error) {
	if len(payload) < standingBytes {
		return 0, Standing{}, ErrTruncated
	}
	status, last, err := ParseProgress(payload[:ProgressBytes])
	return status, Standing{
		Last:        last,
		Refused:     binary.LittleEndian.Uint64(payload[ProgressBytes:]),
		LastRefused: binary.LittleEndian.Uint64(payload[ProgressBytes+8:]),
		Position:    string(payload[standingBytes:]),
	}, err
}
