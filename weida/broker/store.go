package broker

import (
	"errors"
	"slices"

	"github.com/weir-agent/weir/weida/wire"
)

// Seq numbers the messages of a queue in admission order, starting at 1. A store never reuses one.
type Seq uint64

// ID is the record id that a producer put on a message (extension key 64). The zero ID means that
// there is none.
type ID [32]byte

// Message is a queued message. It must not be modified after admission.
type Message struct {
	ID ID
	// Known is the deduplication key, a digest of the sender and ID. Including the sender prevents
	// one producer from suppressing another's messages by using their ids first. If Known is zero,
	// ID is the key.
	Known       ID
	Topic       string
	ContentType string
	TraceParent string
	TraceState  string
	Body        []byte
}

// KnownID returns the message's deduplication key, or zero if it has none.
func (m *Message) KnownID() ID {
	if m.Known == (ID{}) {
		return m.ID
	}
	return m.Known
}

// charge returns the number of bytes that m counts against its queue's limit.
func (m *Message) charge() int {
	return MessageCharge + len(m.Topic) + len(m.ContentType) + len(m.TraceParent) + len(m.TraceState) + len(m.Body)
}

// OpKind is the kind of an Op.
type OpKind uint8

// The kinds of an Op.
const (
	// OpAdmit adds the message to the queue.
	OpAdmit OpKind = 1
	// OpAttempt records that a delivery is about to be sent. Attempt is the number of deliveries that
	// count towards Config.MaxAttempts, including this one.
	OpAttempt OpKind = 2
	// OpSettle removes the message. Its id stays in the deduplication window.
	OpSettle OpKind = 3
)

// Op is one change to a queue, for the store to persist.
type Op struct {
	Kind    OpKind
	Seq     Seq
	Message *Message // for OpAdmit
	Attempt uint64   // for OpAttempt
}

// Stored is a message loaded from a store.
type Stored struct {
	Seq     Seq
	Message *Message
	// Attempts is the number of recorded delivery attempts.
	Attempts uint64
}

// State is the content of a store when it is opened.
type State struct {
	// Messages lists the unsettled messages, sorted by Seq.
	Messages []Stored
	// IDs lists the ids of settled messages that are still in the deduplication window, oldest
	// first.
	IDs []ID
	// Next is greater than every Seq ever stored.
	Next Seq
}

// Store persists the changes to one queue. Its methods are never called concurrently.
type Store interface {
	// Load returns the stored state. It is called once, before the first Append.
	Load() (State, error)
	// Append stores ops in order and returns once they have reached Level. The result is nil if all
	// succeeded, and otherwise has one element per op. A failed op may still appear in a later
	// Load. The queue owns the messages, but the store may retain them.
	Append(ops []Op) []error
	// Level returns the level at which an appended message can be confirmed.
	Level() wire.Level
	// Close closes the store. Appended changes survive reopening to the extent that Level promises.
	Close() error
}

// ErrStoreClosed is returned by Append after Close.
var ErrStoreClosed = errors.New("broker: the store is closed")

// Memory is a store that persists nothing; its level is Accepted. The zero value is ready for use.
type Memory struct{ closed bool }

var _ Store = (*Memory)(nil)

// Load returns the state of an empty queue.
func (*Memory) Load() (State, error) { return State{Next: 1}, nil }

// Append does nothing, since the queue already holds the messages in memory.
func (m *Memory) Append(ops []Op) []error {
	if m.closed {
		return slices.Repeat([]error{ErrStoreClosed}, len(ops))
	}
	return nil
}

// Level returns Accepted.
func (*Memory) Level() wire.Level { return wire.LevelAccepted }

// Close makes every later Append fail.
func (m *Memory) Close() error {
	m.closed = true
	return nil
}
