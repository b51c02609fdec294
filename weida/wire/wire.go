// Package wire is the codec for weida wire version 0: variable-length integers, preambles, frame
// headers, batches, cursor records, the filter grammar, guarantee sets and negotiation. It works on
// byte slices, does no I/O and starts no goroutines.
//
// This package is not promised to other programs: see docs/reference/compatibility.md.
//
// Each half of a stream begins with a frame:
//
//	Offset  Size  Field
//	 0       1    magic 0x57
//	 1       1    frame kind, 0 to 6 or 64
//	 2      1-8   header length n, a QUIC variable-length integer
//	 …       n    header: exactly one definite-length CBOR map with ascending unsigned keys
//
// After a DATA frame, the rest of the stream is opaque payload. A BATCH frame (kind 64) contains
// length-prefixed messages instead of a map.
//
// # Two codecs
//
// All headers except DATA use fxamacker/cbor, configured in header.go. Every message has a DATA
// header, so these use a hand-written codec (datacbor.go) that allocates at most once for a typical
// header. With the library in its place, `weir-bench weida --parts patterns` measured 0.64 times
// the in-process throughput for 1 KiB pushes and 0.63 times for 64-byte published copies. CPU per
// message rose by factors of 1.4 and 1.6 in process, and 1.1 and 1.3 over QUIC (medians of 7
// alternating runs).
//
// Both codecs follow the same rules (docs/weida/protocol.md, "Headers"), and both use datacbor.go
// to validate the values of unknown keys.
//
// # Errors
//
// Every parse error is an unwrapped Verdict, so == works as well as errors.Is. ErrIncomplete means
// more bytes are needed. Any other Verdict is a violation that closes the link with
// PROTOCOL_VIOLATION.
package wire

// Version is the only wire version that this package implements.
const Version = 0

const (
	magic = 0x57
	// MaxPreambleBytes is the maximum preamble length: magic, kind and an eight-byte varint.
	MaxPreambleBytes = 2 + maxVarintBytes
	// MinFrameBytes is the minimum frame length: a preamble and an empty map.
	MinFrameBytes = 4
	// DefaultMaxHeaderBytes is the default limit on header length.
	DefaultMaxHeaderBytes = 16384
)

// Field limits, in bytes or items.
const (
	MaxEndpointBytes    = 512
	MaxContentTypeBytes = 256
	MaxTraceparentBytes = 128
	MaxTracestateBytes  = 512
	MaxTopicBytes       = 256
	MaxFilterBytes      = 256
	MaxMessageBytes     = 1024
	ProducerBytes       = 32
	MaxListItems        = 64
	MaxReportLevels     = 16
	// MaxExtensions is this implementation's limit on extensions in a DATA header. The encoder
	// rejects more, and the parser skips the excess like unknown keys.
	MaxExtensions = 16
	// FirstExtension is the lowest key of an extension; the keys below belong to the protocol.
	FirstExtension = 64
	// ExactLengthExtension is the key of an empty extension by which a sender promises that the payload has
	// exactly the declared length. A queue refuses the message if it does not.
	ExactLengthExtension = 70

	maxSkipDepth = 8
)

// Opt is a value that may be absent. Its zero value is absent.
type Opt[T any] struct {
	Value T
	Set   bool
}

// Some returns an Opt set to v.
func Some[T any](v T) Opt[T] { return Opt[T]{Value: v, Set: true} }

// Get returns the value, and whether it is set.
func (o Opt[T]) Get() (T, bool) { return o.Value, o.Set }
