package account

import (
	"context"
	"slices"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab/record"
)

// A sink that is added, or gains a source, starts at the log's cursor. That has passed the records that wait in the
// DLQs of other sinks. If the sink got those only once their sink is removed, they would follow later records of their
// keys. So a sink that keeps an order is backfilled: it gets copies before it sends anything.
//
//	a letter of a gained source that is   is copied
//	spilled, blocked                      as it is
//	failed, requeued                      as requeued, or as blocked if the sink is strict
//	dead                                  as requeued, if it holds back its key at both sinks
//
// A sink without an order delivers later records ahead of a failed or requeued one. Its letters of those kinds are not
// copied, because the copy could be the last record that its key gets.
//
// The tally has the state of each source, so a crash only repeats the copy:
//
//	Gained       the backfill is due
//	Backfilled   it was complete, so a migration need not repeat a letter, except those in Mixed spans
//	neither      a migration gives the sink every letter from before its start
//
// A backfill that does not fit stops at a place in the log, which Tally.Copies remembers for its next part.

// Origin is the DLQ of another sink.
type Origin struct {
	Letters   *deadletter.Store
	Options   drain.Options // zero if the sink is removed
	IsRemoved bool
}

// KeepsOrder reports whether a sink must have earlier letters before it sends later records.
func KeepsOrder(o drain.Options) bool { return o.OrderKey != "" || o.NeverOvertake }

// DeadBlocksKey reports whether a dead letter holds back the later records of its key.
func DeadBlocksKey(o drain.Options) bool { return o.OrderKey != "" && o.NeverOvertake }

// AwaitsBackfill reports whether the sink has gained a source since the last Backfill.
func (a *Account) AwaitsBackfill() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.ContainsFunc(a.shards, func(s *Shard) bool { return s.tally.Gained != tally.SourceBits{} })
}

// Backfill applies the table to as many letters as fit into room bytes, and returns the number of copies. isComplete
// says that there is no other origin. Unless it is done, call it again with a new successor from Account.Successor.
func (h *Successor) Backfill(ctx context.Context, origins []Origin, isComplete bool, room int64,
) (copied int, isDone bool, err error) {
	b := backfill{to: h, isComplete: isComplete && h.keepsOrder, left: map[record.ID]place{}}
	if !h.keepsOrder {
		origins = nil
	}
	if b.end, err = b.endOfPart(origins, room); err != nil {
		return 0, false, err
	}
	for _, from := range origins {
		if err := b.copyFrom(ctx, from); err != nil {
			return b.copied, false, err
		}
	}
	if b.end == endOfLog {
		b.finish()
		return b.copied, true, nil
	}
	return b.copied, false, b.finishPart()
}

// GiveUpBackfill ends a backfill without its remaining parts.
func (a *Account) GiveUpBackfill() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, s := range a.shards {
		s.tally.EndBackfill(false)
		s.noteLocked()
	}
}

// MayLack reports whether a backfill is due.
func (h *Successor) MayLack() bool { return h.keepsOrder && h.gained(0) != tally.SourceBits{} }

// Lacks reports whether a backfill has to deal with a letter of another sink.
func (h *Successor) Lacks(l *deadletter.Letter) bool {
	if !h.keepsOrder || !h.gained(l.Shard).Has(l.Source) || h.hasOwnCopy(l) {
		return false
	}
	shard, pos, _ := h.places.Of(&l.Coordinate)
	return !slices.ContainsFunc(h.histories[shard], func(past history) bool { return past.tally.HasCopied(l.Source, pos) })
}

// Copies reports whether a backfill gives the sink a copy of a letter of that origin.
func (h *Successor) Copies(l *deadletter.Letter, from Origin) bool {
	isKnown := h.Letters != nil && h.Letters.Has(l.ID)
	return !isKnown && h.Lacks(l) && h.copiesKind(l.Kind(), from)
}

// backfill is one attempt at the copy.
type backfill struct {
	to         *Successor
	end        place // of this part
	copied     int
	left       map[record.ID]place // the records that no origin has given a copy of
	isComplete bool                // no other letter can have been missed
}

func (b *backfill) copyFrom(ctx context.Context, from Origin) error {
	own := b.to.account
	if from.Letters.Stats().Damages > 0 { // a later start may be able to read more
		b.isComplete = false
	}
	var chunk []deadletter.Letter
	bytes := 0
	for l, err := range inLogOrder(from.Letters) {
		switch {
		case IsDamage(err):
			b.isComplete = false
			continue
		case err != nil:
			return err
		case !b.to.placeOf(&l).isBefore(b.end), !b.to.Lacks(&l), own.opts.Letters.Has(l.ID):
			continue
		case !b.to.copiesKind(l.Kind(), from):
			b.left[l.ID] = b.to.placeOf(&l)
			continue
		case l.Kind() == deadletter.Dead, l.Kind() == deadletter.Failed, l.Kind() == deadletter.Requeued:
			l = b.to.inLine(l)
		}
		delete(b.left, l.ID) // an earlier origin can have the same record as a letter of another kind
		chunk = append(chunk, l)
		bytes += len(l.Payload)
		if !own.isFullChunk(len(chunk), bytes) {
			continue
		}
		if err := b.store(ctx, chunk); err != nil {
			return err
		}
		chunk = nil
		bytes = 0
	}
	return b.store(ctx, chunk)
}

func (h *Successor) copiesKind(kind deadletter.Kind, from Origin) bool {
	switch kind {
	case deadletter.Dead:
		return h.deadBlocksKey && DeadBlocksKey(from.Options)
	case deadletter.Failed, deadletter.Requeued:
		return from.IsRemoved || KeepsOrder(from.Options)
	case deadletter.Spilled, deadletter.Blocked:
	}
	return true
}

func (b *backfill) store(ctx context.Context, chunk []deadletter.Letter) error {
	if err := b.to.inherit(ctx, chunk); err != nil {
		return err
	}
	b.copied += len(chunk)
	return nil
}

// leftIn returns the records of a shard that were not copied.
func (b *backfill) leftIn(shard int) tally.Ranges {
	var all tally.Ranges
	for _, at := range b.left {
		if at.shard == shard {
			all = append(all, tally.Run(at.pos, 1))
		}
	}
	return tally.Union(all)
}

// finish needs no sync. The copies are durable, and the tally is stored no later than the sink's first progress.
func (b *backfill) finish() {
	a := b.to.account
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, s := range a.shards {
		if b.isComplete {
			s.addLocked(tally.Outcome{Kind: tally.Mixed, Ranges: b.leftIn(s.number)})
		}
		s.tally.EndBackfill(b.isComplete)
		s.noteLocked()
	}
}
