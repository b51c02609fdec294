// Package weir is the Go client for the weir daemon, which stores records on the local disk until
// they are delivered.
//
// Client makes one call at a time and waits for the reply. Producer accepts records from many
// goroutines, keeps several batches in flight, reconnects automatically, and reports each record's
// outcome. A request handler calls the Push of a shared Producer.
//
// A Producer's records are stored once, even if it has to resend them. A record in state Unknown may
// or may not be stored: resend it and expect a possible duplicate. A connection is never reused
// after an error or a timeout, because a late reply could be matched to the wrong request.
package weir

import (
	"errors"
	"fmt"

	"github.com/weir-agent/weir/ingest/frame"
	"github.com/weir-agent/weir/wab/record"
)

// Durability is the guarantee that a record must have before it is acked.
type Durability = record.Durability

// Coordinate is the location of a stored record. Its ID is the idempotency key passed to the sink.
type Coordinate = record.Coordinate

// Reason is the reason code of a Nack.
type Reason = frame.Reason

const (
	// Durable records are acked once they are on stable storage.
	Durable = record.Durable
	// Buffered records are acked once written to the operating system. They survive a daemon crash,
	// but not a machine crash.
	Buffered = record.Buffered
)

// State classifies a record's outcome.
type State int

const (
	// Unknown means the record may or may not be stored. Resend it.
	Unknown State = iota
	// Acked means the record is stored with the requested durability.
	Acked
	// Refused means the record is not stored, and resending will not help.
	Refused
)

// String returns the name of the state.
func (s State) String() string {
	switch s {
	case Acked:
		return "acked"
	case Refused:
		return "refused"
	}
	return "unknown"
}

// Outcome is the result of sending one record.
type Outcome struct {
	State State
	// Err is nil if State is Acked. For Refused it is a *NackError, ErrEmpty or ErrTooLarge.
	Err error
}

var (
	// ErrEmpty is returned for an empty record or batch.
	ErrEmpty = errors.New("weir: the record is empty")
	// ErrTooLarge is returned for a record or batch that exceeds the protocol's limits.
	ErrTooLarge = errors.New("weir: too large")
	// ErrClosed is returned once the client or producer is closed.
	ErrClosed = errors.New("weir: closed")
	// ErrNotDurable means the daemon did not ack this record of a batch. A retry may succeed.
	ErrNotDurable = errors.New("weir: the daemon is temporarily unable to store the record" + storageHint)
	// ErrFenced means that another producer has resumed this producer's name.
	ErrFenced = errors.New("weir: another producer has taken over this name")
	// errReply means the daemon's reply does not match the request.
	errReply = errors.New("weir: the reply does not match the request")
)

// NackError is the daemon's refusal of a frame.
type NackError struct {
	Reason Reason
	// Version is the daemon's wire version if Reason is VersionMismatch, and zero otherwise.
	Version uint8
}

// storageHint ends the errors of a daemon that cannot store records. The protocol does not carry the cause.
const storageHint = " (a storage limit was reached or the disk is failing: see weir status)"

// Error describes the refusal, using the protocol's name for the reason.
func (e *NackError) Error() string {
	if e.Reason == frame.VersionMismatch {
		return fmt.Sprintf("weir: the daemon speaks wire protocol v%d, this client v%d: upgrade the older one",
			e.Version, frame.Version)
	}
	text := fmt.Sprintf("weir: the daemon refused the frame: %v", e.Reason)
	if e.Reason == frame.InternalError {
		text += storageHint
	}
	return text
}

// StateOf returns the state of the records of a push that returned err: Acked for nil, Refused for
// a permanent refusal, and Unknown for anything else, including the transient InternalError.
func StateOf(err error) State {
	var nack *NackError
	switch {
	case err == nil:
		return Acked
	case errors.As(err, &nack) && nack.Reason.Known() && !nack.Reason.Transient(),
		errors.Is(err, ErrEmpty), errors.Is(err, ErrTooLarge):
		return Refused
	}
	return Unknown
}

// withCause adds the text of cause, which may be nil, to err.
func withCause(err, cause error) error {
	if cause == nil {
		return err
	}
	return fmt.Errorf("%w (%v)", err, cause)
}

// failures counts records that were not acked.
type failures struct {
	count int
	first error
}

func (f *failures) add(err error) {
	if f.count == 0 {
		f.first = err
	}
	f.count++
}

// take returns the failures as an error, or nil, and forgets them.
func (f *failures) take(path string) error {
	if f.count == 0 {
		return nil
	}
	err := fmt.Errorf("weir: %d records were not acked by %s; the first: %w", f.count, socketPath(path), f.first)
	*f = failures{}
	return err
}
