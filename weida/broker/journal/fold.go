package journal

import (
	"cmp"
	"maps"
	"slices"

	"github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/internal/backlog"
)

// Fold rebuilds the state of a queue from its records, which must be passed to Record in log order.
// A message may appear twice, because compaction copies messages.
type Fold struct {
	live    map[broker.Seq]broker.Stored
	byID    map[broker.ID]broker.Seq // index of live
	settled map[broker.Seq]broker.ID
	next    broker.Seq
	parts   backlog.Assembler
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
	r, err := backlog.Parse(b)
	if err != nil {
		return err
	}
	switch r.Kind {
	case backlog.KindMessage:
		f.advanceNext(r.Seq)
	case backlog.KindAttempt:
		if s, ok := f.live[r.Seq]; ok {
			s.Attempts = max(s.Attempts, r.Attempts)
			f.live[r.Seq] = s
		}
	case backlog.KindSettle:
		f.settle(r.Seq)
	case backlog.KindIDs:
		for known := range r.IDs() {
			f.settled[known.Seq] = known.ID
			f.advanceNext(known.Seq)
		}
	case backlog.KindNext:
		f.next = max(f.next, r.Seq)
	}
	if s, whole := f.parts.Add(&r); whole {
		f.add(s)
	}
	return nil
}

func (f *Fold) advanceNext(seq broker.Seq) { f.next = max(f.next, seq+1) }

func (f *Fold) add(s broker.Stored) {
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
