package backlog

import (
	"errors"
	"slices"

	"github.com/weir-agent/weir/weida/broker"
)

// Load builds the index. start is where the log begins, and mark is the last argument of Log.Mark or an
// earlier one, or zero. Load writes nothing. It fails if the log cannot be read, and with ErrFormat.
func (b *Backlog) Load(start, mark Pos) error {
	b.io.Lock()
	defer b.io.Unlock()
	b.mu.Lock() // there are no other callers yet
	err := errCheckpoint
	if start.before(mark) {
		err = b.replay(mark, true)
	}
	if errors.Is(err, errCheckpoint) {
		err = b.replay(start, true)
	}
	if errors.Is(err, errCheckpoint) {
		err = b.replay(start, false)
	}
	b.x.clip(start)
	b.mu.Unlock()
	replayedLoss, replayedSeqs := b.x.loss, len(b.unburied)
	for _, p := range slices.Clone(b.x.pages) {
		if p.inexact && err == nil {
			_, err = b.read(p)
		}
	}
	if err != nil {
		return err
	}
	b.x.sortOrder()
	if len(b.damages()) == 0 { // what the pages lack was trimmed before its settlement was synced
		b.x.loss = replayedLoss
		b.unburied = b.unburied[:replayedSeqs]
		b.isLossUnsaved = false
	}
	b.front, b.start = start, b.needed().offset
	b.plan.churn = b.opts.SlackBytes
	return nil
}

// replay builds the index from the records at and after from. If restore is set, they must begin with a
// checkpoint, and it fails with errCheckpoint if they do not.
func (b *Backlog) replay(from Pos, restore bool) error {
	b.x, b.end, b.doubts = newIndex(&b.opts), 0, map[*page]struct{}{}
	b.saved = saved{span: span{from: from}}
	var checkpoint checkpointReader
	r := replayer{Backlog: b, byID: map[broker.ID]broker.Seq{}, gaps: newGapFinder(b.damages, from)}
	own := restore // the records so far belong to the checkpoint
	err := b.log.Scan(from, Pos{}, func(at Result, payload []byte) error {
		record, err := Parse(payload)
		if err != nil {
			return err
		}
		followsCheckpoint := record.Kind == KindIDs || record.Kind == KindLoss || record.hasArrivals()
		own = own && (restore || followsCheckpoint)
		if own {
			b.saved.size += at.Cost
		}
		if restore {
			whole, err := checkpoint.add(&record)
			if !whole {
				return err
			}
			if b.saved.offset, err = b.x.restore(checkpoint.content, checkpoint.version); err != nil {
				return err
			}
			b.end, restore = b.saved.offset+b.saved.size-at.Cost, false
		}
		r.apply(&record, at)
		if own {
			b.saved.since = 0
		}
		return nil
	})
	if err == nil && restore {
		return errCheckpoint
	}
	if err == nil {
		b.countGaps(r.gaps)
	}
	return err
}

// replayer applies the records of a log to its index.
type replayer struct {
	*Backlog
	assembler Assembler
	begun     span                     // of the message in assembler
	byID      map[broker.ID]broker.Seq // the newest replayed messages
	gaps      *gapFinder
}

func (r *replayer) apply(record *Record, result Result) {
	x := &r.x
	at, _ := r.wrote([]Result{result})
	switch record.Kind {
	case KindMessage:
		r.begun = at
	case KindAttempt:
		x.attempted(record.Seq, record.Attempts)
	case KindSettle:
		x.remove(record.Seq, 0)
		r.gaps.settled(record.Seq)
	case KindLoss:
		x.loss = record.loss
		r.gaps.reached(record.Seq, result.Pos)
	case KindNext:
		r.gaps.reached(record.Seq, result.Pos)
		if record.hasArrivals() {
			x.replayArrivals(record)
		}
	case KindIDs:
		for known := range record.IDs() {
			x.ids.add(known.Seq, known.ID)
			x.next = max(x.next, known.Seq+1)
		}
	}
	if x.next = max(x.next, record.Seq); record.Kind != KindNext && record.Kind != KindLoss {
		x.next = max(x.next, record.Seq+1)
	}
	m, whole := r.assembler.Add(record)
	if !whole {
		return
	}
	r.begun.to = at.to
	r.gaps.found(m.Seq, at.to)
	p := x.add(m, r.begun)
	if id := m.Message.KnownID(); id != (broker.ID{}) && r.opts.Window > 0 {
		r.doubts[p] = struct{}{}
		r.replace(id, m.Seq)
	}
}

// replace removes a recent message that seq repeats. The queue would have taken seq for a duplicate if it
// had confirmed that one, so it was refused although it was written, or was a dead letter that came back.
func (r *replayer) replace(id broker.ID, seq broker.Seq) {
	window := broker.Seq(r.opts.Window)
	before := r.byID[id]
	if before >= seq {
		return
	}
	if seq-before <= window {
		r.x.remove(before, 0)
	}
	if r.byID[id] = seq; len(r.byID) > 2*r.opts.Window {
		for id, old := range r.byID {
			if old+window < r.x.next {
				delete(r.byID, id)
			}
		}
	}
}

// Prove makes it safe to confirm duplicates of the messages that Load replayed. After a failed sync and a
// crash, a message can be readable although it will never reach the disk. So Prove copies and syncs those
// whose ids are known. If that fails or takes over room bytes, it forgets their ids, so that duplicates
// are stored again, and returns false.
func (b *Backlog) Prove(room int64) bool {
	b.io.Lock()
	defer b.io.Unlock()
	ids, proven := b.x.ids.sorted(), true
	for _, p := range slices.Clone(b.x.pages) {
		if _, doubted := b.doubts[p]; doubted && proven && len(ids) > 0 && p.last >= ids[0].Seq {
			room -= p.size()
			if proven = room >= 0 && b.move(p) == nil; proven {
				delete(b.doubts, p)
			}
		}
	}
	if !proven {
		b.x.ids.ids = slices.DeleteFunc(ids, func(known KnownID) bool {
			_, doubted := b.doubts[b.x.find(known.Seq)]
			return doubted
		})
	}
	b.x.sortOrder()
	b.doubts = nil
	return proven
}
