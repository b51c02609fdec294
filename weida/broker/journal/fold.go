package journal

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/weir-agent/weir/weida/broker"
)

// Fold rebuilds the state of a queue from its records, which must be passed to Record in log order.
// A message may appear twice, because compaction copies messages.
type Fold struct {
	live    map[broker.Seq]broker.Stored
	byID    map[broker.ID]broker.Seq // index of live
	settled map[broker.Seq]broker.ID
	next    broker.Seq
	partial broker.Stored // a message with parts still to come
	need    uint64        // bytes missing from partial
}

// NewFold returns the state of an empty queue.
func NewFold() *Fold {
	return &Fold{
		live: map[broker.Seq]broker.Stored{}, byID: map[broker.ID]broker.Seq{},
		settled: map[broker.Seq]broker.ID{}, next: 1,
	}
}

// Record applies one record. It fails with ErrFormat.
func (f *Fold) Record(b []byte) error {
	if len(b) == 0 {
		return ErrFormat
	}
	kind, c := b[0], decoder{b: b[1:]}
	if kind != kindPart {
		f.need = 0 // drop an incomplete message; it was never confirmed
	}
	switch kind {
	case kindMessageV1, kindMessageV2:
		if s, need := c.message(kind == kindMessageV2); !c.bad {
			f.begin(s, need)
		}
	case kindPart:
		seq := broker.Seq(c.uvarint())
		if f.need > 0 && seq == f.partial.Seq && uint64(len(c.b)) <= f.need {
			m := f.partial.Message
			m.Body = append(m.Body, c.b...)
			f.begin(f.partial, f.need-uint64(len(c.b)))
		}
	case kindAttempt:
		seq, attempt := broker.Seq(c.uvarint()), c.uvarint()
		if s, ok := f.live[seq]; ok && !c.bad {
			s.Attempts = max(s.Attempts, attempt)
			f.live[seq] = s
		}
	case kindSettle:
		if seq := broker.Seq(c.uvarint()); !c.bad {
			f.settle(seq)
		}
	case kindIDs:
		for len(c.b) > 0 && !c.bad {
			seq := broker.Seq(c.uvarint())
			f.settled[seq] = c.id()
			f.advanceNext(seq)
		}
	case kindNext:
		f.next = max(f.next, broker.Seq(c.uvarint()))
		if v, _ := binary.Uvarint(c.b); v > version {
			return fmt.Errorf("%w: the journal has format version %d, and this weida reads up to %d: upgrade weida",
				ErrFormat, v, version)
		}
	default:
		return fmt.Errorf("%w: kind %d: if a later release of weida wrote it, upgrade", ErrFormat, kind)
	}
	if c.bad {
		return fmt.Errorf("%w: kind %d", ErrFormat, kind)
	}
	return nil
}

func (f *Fold) advanceNext(seq broker.Seq) { f.next = max(f.next, seq+1) }

func (f *Fold) begin(s broker.Stored, need uint64) {
	f.advanceNext(s.Seq)
	f.partial, f.need = s, need
	if need > 0 {
		return
	}
	f.partial = broker.Stored{}
	// This message replaces an earlier one with the same id, which was either refused despite being
	// written or had left the deduplication window.
	if before, ok := f.byID[s.Message.KnownID()]; ok {
		s.Attempts = max(s.Attempts, f.live[before].Attempts)
		delete(f.live, before)
	}
	f.live[s.Seq] = s
	if s.Message.KnownID() != (broker.ID{}) {
		f.byID[s.Message.KnownID()] = s.Seq
	}
}

func (f *Fold) settle(seq broker.Seq) {
	s, ok := f.live[seq]
	if !ok {
		return
	}
	delete(f.live, seq)
	if id := s.Message.KnownID(); id != (broker.ID{}) {
		delete(f.byID, id)
		f.settled[seq] = id
	}
}

// Next returns a seq greater than that of every message so far.
func (f *Fold) Next() broker.Seq { return f.next }

// Messages returns the unsettled messages, sorted by seq.
func (f *Fold) Messages() []broker.Stored {
	return slices.SortedFunc(maps.Values(f.live), func(a, b broker.Stored) int { return cmp.Compare(a.Seq, b.Seq) })
}

// IDs returns up to window ids of the newest settled messages, sorted by seq.
func (f *Fold) IDs(window int) []KnownID {
	seqs := slices.Sorted(maps.Keys(f.settled))
	seqs = seqs[max(0, len(seqs)-window):]
	ids := make([]KnownID, len(seqs))
	for i, seq := range seqs {
		ids[i] = KnownID{seq, f.settled[seq]}
	}
	return ids
}
