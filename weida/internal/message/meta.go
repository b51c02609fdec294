// Package message is a part of package weida, which programs use instead.
//
// It defines transfer metadata and the errors that describe a transfer's outcome. Package weida
// re-exports the names that applications need.
package message

import (
	"github.com/weir-agent/weir/weida/internal/identity"
	"github.com/weir-agent/weir/weida/transport"
	"github.com/weir-agent/weir/weida/wire"
)

// Guarantees holds a level for each dimension that two peers negotiate (docs/weida/protocol.md,
// "Guarantees"). The zero value, called core, is the default, and every peer supports it.
type Guarantees = wire.Guarantees

// Values for the fields of Guarantees that this library or a broker implements. Package wire
// defines the rest.
const (
	OrderDetect     = wire.OrderDetect
	OrderReassemble = wire.OrderReassemble
	DedupBounded    = wire.DedupBounded
	AckAccepted     = wire.AckAccepted
	AckStored       = wire.AckStored
	AckReplicated   = wire.AckReplicated
	Written         = wire.Written
	Flushed         = wire.Flushed
)

// Level is a completion level in a report or a confirm. Levels from FirstApplicationLevel up are
// application-defined.
type Level = wire.Level

// The levels that weida defines.
const (
	LevelTransportReceipt = wire.LevelTransportReceipt
	LevelAccepted         = wire.LevelAccepted
	LevelStored           = wire.LevelStored
	LevelReplicated       = wire.LevelReplicated
	LevelProcessed        = wire.LevelProcessed
	FirstApplicationLevel = wire.FirstApplicationLevel
)

// Opt is an optional value. The zero value is unset.
type Opt[T any] = wire.Opt[T]

// Some returns an Opt set to v.
func Some[T any](v T) Opt[T] { return wire.Some(v) }

// Extension is a byte string attached to a transfer under a key of 64 or higher.
type Extension = wire.Extension

// PeerIdentity is a peer's authenticated identity. It comes from the handshake or the kernel, never
// from the peer's own claims.
type PeerIdentity = transport.Identity

// Meta is the metadata a sender attaches to a transfer. All fields are optional.
type Meta struct {
	// ContentType is an opaque label of at most 256 bytes.
	ContentType string
	// ContentLen is an advisory payload length in bytes, or 0 if unknown.
	ContentLen uint64
	// Topic is opaque, at most 256 bytes.
	Topic string
	// Trace is the trace context to propagate.
	Trace Trace
	// Report requests a progress report; read it from OutgoingTransfer.Cursors.
	Report ReportOrder
	// Achieved is set on a reply to give the level that the request reached.
	Achieved Opt[Level]
	// DeliveryAttempt is set by queues only. It counts the deliveries of the message, including
	// this one. Values below 2 are omitted on the wire.
	DeliveryAttempt uint64
	// Extensions holds at most 16 entries, in ascending key order.
	Extensions []Extension
	// Needs, unless it is 0, is a code that the receiver of a request must have in Options.Capabilities. If the
	// peer whose turn it is lacks it, nothing is sent, and opening the request fails with ErrUnsupported.
	Needs uint64
}

// Outgoing is a Meta plus the fields that the library fills in.
type Outgoing struct {
	Meta
	// Sequence is the transfer's sequence number, if ordering was negotiated.
	Sequence Opt[uint64]
	// First is a short payload prefix that is written together with the header.
	First []byte
	// Whole means that First is the entire payload. Such a transfer fits in a single write, so its
	// context is not watched for cancellation.
	Whole bool
}

// JoinedBytes is the largest payload that is appended to its header and sent in one write. A larger
// payload is written separately and shared by all copies of the message.
const JoinedBytes = 1024

// ReportOrder lists the levels a sender wants reported. If Levels is empty, no report is requested.
type ReportOrder struct {
	// Levels holds at most 16 levels, strictly ascending.
	Levels []Level
	// FinalOnly requests only the final record for each level.
	FinalOnly bool
}

// IncomingMeta is the metadata of a received transfer, taken from its header and its link.
type IncomingMeta struct {
	// Endpoint is the destination path. It is empty on a reply.
	Endpoint    string
	ContentType string
	// ContentLen is the payload length the sender declared. It may be wrong; do not allocate memory
	// based on it.
	ContentLen Opt[uint64]
	Topic      Opt[string]
	// Trace is zero if the trace context is missing or malformed.
	Trace Trace
	// Peer is the identity of the remote end of the link.
	Peer PeerIdentity
	// Sequence is the transfer's sequence number, if ordering was negotiated.
	Sequence Opt[uint64]
	// Gap is the range of sequence numbers missing before this one, if ordering was negotiated.
	Gap Gap
	// Producer identifies the original producer if it differs from Peer. It is not authenticated.
	Producer Opt[identity.Fingerprint]
	// Achieved, on a reply, is the level that the request reached at the peer.
	Achieved Opt[Level]
	// Report is the report the sender requested.
	Report ReportOrder
	// DeliveryAttempt counts a queue's deliveries of this message, starting at 1. A higher value
	// means the message may be a duplicate.
	DeliveryAttempt uint64
	Extensions      []Extension
	// Guarantees holds the levels negotiated for the link.
	Guarantees Guarantees
}

// Extension returns the value for an extension key and whether it is present.
func (m *IncomingMeta) Extension(key uint64) (string, bool) {
	for _, e := range m.Extensions {
		if e.Key == key {
			return e.Value, true
		}
	}
	return "", false
}

// Gap is a range of transfers missing before a received one. They may be lost, dropped or late. The
// zero value means no gap.
type Gap struct {
	// Expected is the sequence number that was due, and Seen is the one that arrived.
	Expected, Seen uint64
}

// Missed returns the number of missing transfers.
func (g Gap) Missed() uint64 { return g.Seen - g.Expected }

// NonZero returns v as an Opt that is unset if v is the zero value.
func NonZero[T comparable](v T) wire.Opt[T] {
	var zero T
	return wire.Opt[T]{Value: v, Set: v != zero}
}

// WithBody prepares a complete payload for sending. A short body is inlined in the Outgoing; a long
// one is returned for the caller to write after the header.
func WithBody(m Meta, body []byte) (Outgoing, []byte) {
	if len(body) > JoinedBytes {
		return Outgoing{Meta: m}, body
	}
	return Outgoing{Meta: m, First: body, Whole: true}, nil
}

// Header returns the header of a transfer to path, or of a reply if path is empty.
func (m *Outgoing) Header(path string, reportID uint64) wire.Data {
	d := wire.Data{
		Endpoint: NonZero(path), ContentLen: NonZero(m.ContentLen), ContentType: NonZero(m.ContentType),
		Topic:    NonZero(m.Topic),
		Achieved: m.Achieved, Extensions: m.Extensions, DeliveryAttempt: m.DeliveryAttempt, Sequence: m.Sequence,
	}
	if !m.Trace.IsZero() {
		d.Traceparent, d.Tracestate = wire.Some(m.Trace.Traceparent()), NonZero(m.Trace.State)
	}
	if reportID != 0 {
		d.Report = wire.Some(wire.Report{ID: reportID, Levels: m.Report.Levels, FinalOnly: m.Report.FinalOnly})
	}
	return d
}

// NewIncomingMeta builds the metadata for header d, received from peer.
func NewIncomingMeta(peer PeerIdentity, g Guarantees, d *wire.Data) IncomingMeta {
	m := IncomingMeta{
		Endpoint: d.Endpoint.Value, ContentType: d.ContentType.Value, ContentLen: d.ContentLen, Topic: d.Topic,
		Peer:     peer,
		Sequence: d.Sequence, Producer: Opt[identity.Fingerprint]{
			Value: d.Producer.Value,
			Set:   d.Producer.Set,
		}, Achieved: d.Achieved, DeliveryAttempt: max(1, d.DeliveryAttempt), Extensions: d.Extensions,
		Report: ReportOrder{d.Report.Value.Levels, d.Report.Value.FinalOnly}, Guarantees: g,
	}
	if !g.Numbered() {
		m.Sequence = Opt[uint64]{} // ignored unless it was negotiated
	}
	if d.Traceparent.Set {
		if t, err := ParseTraceparent(d.Traceparent.Value); err == nil {
			m.Trace = t
			m.Trace.State = d.Tracestate.Value
		}
	}
	return m
}
