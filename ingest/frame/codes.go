package frame

import (
	"fmt"
)

// Reason is the first payload byte of a Nack.
type Reason uint8

// The Nack reasons of weir wire v1. 0x0A is permanently unassigned, and values above 0x0B are not
// in use.
const (
	BadMagic         Reason = 0x01
	VersionMismatch  Reason = 0x02
	BadHeaderCrc     Reason = 0x03
	PayloadTooLarge  Reason = 0x04
	BadPayloadCrc    Reason = 0x05
	InternalError    Reason = 0x06
	EmptyPayload     Reason = 0x07
	UnknownMessage   Reason = 0x08
	ReservedFlagsSet Reason = 0x09
	BadBatchFraming  Reason = 0x0B
)

// String returns the name that docs/spec/wire.md uses, or the number of an unassigned reason.
func (r Reason) String() string {
	switch r {
	case BadMagic:
		return "BadMagic"
	case VersionMismatch:
		return "VersionMismatch"
	case BadHeaderCrc:
		return "BadHeaderCrc"
	case PayloadTooLarge:
		return "PayloadTooLarge"
	case BadPayloadCrc:
		return "BadPayloadCrc"
	case InternalError:
		return "InternalError"
	case EmptyPayload:
		return "EmptyPayload"
	case UnknownMessage:
		return "UnknownMessage"
	case ReservedFlagsSet:
		return "ReservedFlagsSet"
	case BadBatchFraming:
		return "BadBatchFraming"
	}
	return fmt.Sprintf("UnknownNack(%#02x)", uint8(r))
}

// Known reports whether the reason is assigned.
func (r Reason) Known() bool {
	return r >= BadMagic && r <= ReservedFlagsSet || r == BadBatchFraming
}

// Transient reports whether the same push may succeed later, on the same
// connection. InternalError is the only such reason.
func (r Reason) Transient() bool { return r == InternalError }

// Verdict is the error for an invalid frame, batch body, AckBatch body or coordinate. The
// conformance vectors refer to verdicts by Name.
type Verdict uint8

// The verdicts for frames, in the order of the checks, followed by those for bodies.
const (
	// ErrTruncatedFrame and ErrTrailingBytes apply to a buffer that must hold exactly one frame.
	// They are not errors in a stream.
	ErrTruncatedFrame Verdict = iota + 1
	ErrBadMagic
	ErrVersionMismatch
	ErrHeaderCrcMismatch
	ErrUnknownMessageType
	ErrUnknownDurability
	ErrReservedFlagsSet
	ErrPayloadTooLarge
	ErrEmptyPayload
	ErrTrailingBytes
	ErrPayloadCrcMismatch

	ErrTruncated
	ErrUnsupportedVersion
	ErrEmptyBatch
	ErrTooManyRecords
	ErrTruncatedRecord
	ErrEmptyRecord
	ErrRecordTooLarge
	ErrLengthMismatch
	ErrPaddingNotZero
	ErrSegmentTooLong
	ErrSegmentNotUtf8

	// ErrUnexpectedReply means that a reply's type does not match the request.
	ErrUnexpectedReply
)

// Name returns the name that the conformance vectors use.
func (v Verdict) Name() string {
	switch v {
	case ErrTruncatedFrame:
		return "TruncatedFrame"
	case ErrBadMagic:
		return "BadMagic"
	case ErrVersionMismatch:
		return "VersionMismatch"
	case ErrHeaderCrcMismatch:
		return "HeaderCrcMismatch"
	case ErrUnknownMessageType:
		return "UnknownMessageType"
	case ErrUnknownDurability:
		return "UnknownDurability"
	case ErrReservedFlagsSet:
		return "ReservedFlagsSet"
	case ErrPayloadTooLarge:
		return "PayloadTooLarge"
	case ErrEmptyPayload:
		return "EmptyPayload"
	case ErrTrailingBytes:
		return "TrailingBytes"
	case ErrPayloadCrcMismatch:
		return "PayloadCrcMismatch"
	case ErrUnexpectedReply:
		return "UnexpectedReply"
	}
	return v.bodyName()
}

func (v Verdict) bodyName() string {
	switch v {
	case ErrTruncated:
		return "Truncated"
	case ErrUnsupportedVersion:
		return "UnsupportedVersion"
	case ErrEmptyBatch:
		return "EmptyBatch"
	case ErrTooManyRecords:
		return "TooManyRecords"
	case ErrTruncatedRecord:
		return "TruncatedRecord"
	case ErrEmptyRecord:
		return "EmptyRecord"
	case ErrRecordTooLarge:
		return "RecordTooLarge"
	case ErrLengthMismatch:
		return "LengthMismatch"
	case ErrPaddingNotZero:
		return "PaddingNotZero"
	case ErrSegmentTooLong:
		return "SegmentTooLong"
	case ErrSegmentNotUtf8:
		return "SegmentNotUtf8"
	}
	return fmt.Sprintf("Verdict(%d)", uint8(v))
}

// Error implements error.
func (v Verdict) Error() string { return "frame: " + v.Name() }

// Reason returns the Nack reason that a daemon sends for v. It returns false if there is none: a
// daemon waits for the rest of a truncated frame, treats trailing bytes as the next frame, and
// never parses replies.
func (v Verdict) Reason() (Reason, bool) {
	switch v {
	case ErrBadMagic:
		return BadMagic, true
	case ErrVersionMismatch:
		return VersionMismatch, true
	case ErrHeaderCrcMismatch:
		return BadHeaderCrc, true
	case ErrUnknownMessageType, ErrUnknownDurability:
		return UnknownMessage, true
	case ErrReservedFlagsSet:
		return ReservedFlagsSet, true
	case ErrPayloadTooLarge, ErrTooManyRecords, ErrRecordTooLarge:
		return PayloadTooLarge, true
	case ErrEmptyPayload, ErrEmptyRecord:
		return EmptyPayload, true
	case ErrPayloadCrcMismatch:
		return BadPayloadCrc, true
	case ErrTruncated, ErrUnsupportedVersion, ErrEmptyBatch, ErrTruncatedRecord, ErrLengthMismatch:
		return BadBatchFraming, true
	}
	return 0, false
}
