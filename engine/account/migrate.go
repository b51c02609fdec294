package account

import (
	"context"
	"errors"
	"slices"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/delivery/threshold"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab/record"
)

// Each chunk of letters is synced at its successors before it leaves its store, so a crash only repeats a chunk.

// isFullChunk reports whether a chunk of that size gets no more letters.
func (a *Account) isFullChunk(letters, bytes int) bool {
	limits := a.opts.Thresholds
	return limits.Reaches(threshold.MigrationRecords, letters) || limits.Reaches(threshold.MigrationBytes, bytes)
}

// Migrate moves the letters of a store whose sink takes only the sources for which keeps is true, and returns their
// number. It stops at the first failure, so the successors never get a letter without the earlier ones. Only damage is
// passed over, which the store itself reports. The successors must come from Account.Successor.
func Migrate(ctx context.Context, from *deadletter.Store, keeps func(record.Source) bool, successors []*Successor,
) (moved int, err error) {
	var chunk []Transfer
	bytes := 0
	for t, err := range Transfers(ToMigrate(from, successors), keeps, successors) {
		if err != nil && !IsDamage(err) {
			return moved, err
		}
		if err != nil || t.Stays {
			continue
		}
		chunk = append(chunk, t)
		bytes += len(t.Letter.Payload)
		if !successors[0].account.isFullChunk(len(chunk), bytes) {
			continue
		}
		if err := moveChunk(ctx, from, chunk, successors); err != nil {
			return moved, err
		}
		moved += len(chunk)
		chunk = nil
		bytes = 0
	}
	if err := moveChunk(ctx, from, chunk, successors); err != nil {
		return moved, err
	}
	return moved + len(chunk), nil
}

// IsDamage reports whether err is about a damaged region of a dead-letter store.
func IsDamage(err error) bool {
	_, corrupt := errors.AsType[*deadletter.CorruptError](err)
	return corrupt
}

func moveChunk(ctx context.Context, from *deadletter.Store, chunk []Transfer, successors []*Successor) error {
	if len(chunk) == 0 {
		return nil
	}
	bySuccessor := make([][]deadletter.Letter, len(successors))
	var ids []record.ID
	var leaving []record.Coordinate
	for _, t := range chunk {
		ids = append(ids, t.Letter.ID)
		leaving = append(leaving, t.Letter.Coordinate)
		for _, successor := range t.To {
			letter := t.Letter
			if t.Was == deadletter.Failed {
				letter = successors[successor].inLine(letter)
			}
			bySuccessor[successor] = append(bySuccessor[successor], letter)
		}
	}
	for i, h := range successors {
		if err := h.inherit(ctx, bySuccessor[i]); err != nil {
			return err
		}
	}
	// Some letters now have their only copy in the log. No stored cursor may still call that copy finished.
	if slices.ContainsFunc(chunk, func(t Transfer) bool { return len(t.To) == 0 }) {
		if err := storeAllCursors(successors); err != nil {
			return err
		}
	}
	for _, h := range successors {
		if h.account.opts.Letters == from {
			h.account.Leaving(tally.Moved, leaving)
		}
	}
	return from.Delivered(ctx, ids...)
}

// storeAllCursors returns once the cursors of the successors and of the log are on stable storage.
func storeAllCursors(successors []*Successor) (err error) {
	for _, h := range successors {
		err = errors.Join(err, h.account.Store())
	}
	for _, s := range successors[0].account.opts.Log.Shards() {
		err = errors.Join(err, s.StoreCursor())
	}
	return err
}

// inherit durably adds letters to the successor's store, whatever its limit. They take no more space than before.
func (h *Successor) inherit(ctx context.Context, letters []deadletter.Letter) error {
	if len(letters) == 0 {
		return nil
	}
	store := h.account.opts.Letters
	var requeued, autoRequeued []record.ID // that the store has already, perhaps as dead letters
	var spilled []int                      // the shard of each new one
	for i := range letters {
		l := &letters[i]
		isKnown := store.Has(l.ID)
		switch {
		case isKnown && isAutoRequeued(l):
			autoRequeued = append(autoRequeued, l.ID)
		case isKnown && l.Kind() == deadletter.Requeued:
			requeued = append(requeued, l.ID)
		case !isKnown && l.Kind() == deadletter.Spilled:
			spilled = append(spilled, l.Shard)
		}
	}
	if err := h.account.Import(ctx, letters); err != nil {
		return err
	}
	if h.GotSpilled != nil {
		h.GotSpilled(spilled)
	}
	if _, err := store.Requeue(ctx, requeued...); err != nil && !errors.Is(err, deadletter.ErrNotFound) {
		return err
	}
	return store.AutoRequeue(ctx, autoRequeued...)
}
