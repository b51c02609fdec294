package broker

import (
	"errors"
	"iter"
	"slices"

	"github.com/weir-agent/weir/weida/wire"

	"github.com/weir-agent/weir/weida/internal/origin"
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
	// Origin is opaque. It says where weir first stored a record that came in a batch, and goes only to hubs.
	Origin string

	omitted int // the length of the body, if that is only in the store
}

// size returns the length of the body.
func (m *Message) size() int { return len(m.Body) + m.omitted }

// withoutBody returns a copy of m that stands for it while its body is only in the store.
func (m *Message) withoutBody() *Message {
	c := *m
	c.Body, c.omitted = nil, m.size()
	return &c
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
	return MessageCharge + len(m.Topic) + len(m.ContentType) + len(m.TraceParent) + len(m.TraceState) +
		origin.Charged(m.Origin) + m.size()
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
	Charge  int      // for OpSettle: what the message counted against Config.Bytes, or 0
	Arrived int64    // for OpAdmit: the Unix time in seconds, or 0
	// Confirmed marks an OpSettle whose outcome somebody is told, so that it must be as safe as an OpAdmit.
	Confirmed bool
	// Chained marks an OpAdmit that must fail if the OpAdmit before it does.
	Chained bool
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

// PagedStore is a Store that can read messages back. A Broker keeps only a few of them in memory; see
// Config.CacheBytes.
type PagedStore interface {
	Store
	// Resume is called instead of Load, and leaves the messages in the store.
	Resume() (Backlog, error)
}

// Backlog gives access to the unsettled messages of a PagedStore. It reflects each Append before that
// returns. Its methods may be called concurrently with each other and with the store's. Only Read and
// IDs may wait for I/O.
type Backlog interface {
	// Read returns the first few messages with a seq greater than after, in order, or none if there are
	// none. A failed call can be retried.
	Read(after Seq) ([]Stored, error)
	// Has reports whether there is a message with that seq.
	Has(Seq) bool
	// Newest returns the seq of the message before the newest n, or 0 if there is none.
	Newest(n int) Seq
	// IDs yields the deduplication window, oldest first. It includes the ids of unsettled messages.
	IDs() iter.Seq2[Seq, ID]
	// Summary returns the totals.
	Summary() Summary
}

// Summary describes a Backlog.
type Summary struct {
	Messages int
	Bytes    int // their total charge
	Next     Seq // greater than every Seq ever stored
	// Lost counts the messages that the store has ever dropped because they were damaged, and Acknowledged those
	// of them that Broker.AcknowledgeLoss has reported.
	Lost, Acknowledged uint64
	// Oldest is about the Op.Arrived of the oldest message, or 0 if that is not known.
	Oldest int64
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
