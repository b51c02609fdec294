package account

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

const (
	// maxVisitedLetters limits a visit, because listing the waiting letters keeps their store locked.
	maxVisitedLetters = 100_000
	// A visit reads at most this many letters and bytes at a time.
	pageLetters = 1024
	pageBytes   = 4 << 20
)

var (
	errUnreadable = errors.New("some records cannot be read")
	errDeadMoved  = errors.New("the dead letters changed while they were read")
)

// VisitLog calls visit for each record in the log that the sink takes and has not finished. It fails unless it has read
// them all. visit must not retain the record.
func (a *Account) VisitLog(ctx context.Context, visit func(*record.Record)) error {
	for _, s := range a.shards {
		if err := s.visitLog(ctx, visit); err != nil {
			return err
		}
	}
	return nil
}

func (s *Shard) visitLog(ctx context.Context, visit func(*record.Record)) error {
	s.account.mu.Lock()
	backlog, _ := s.backlogLocked()
	hasHidden := s.hasHiddenRecordsLocked()
	s.account.mu.Unlock()
	if hasHidden {
		return errUnreadable
	}
	read, err := s.scanRecords(ctx, backlog, func(r *record.Record, pos wab.Position) bool {
		if s.takes(r.Source, pos) {
			visit(r)
		}
		return true
	})
	if err == nil && read != backlog.Count() {
		return errUnreadable
	}
	return err
}

// hasHiddenRecordsLocked reports whether records outside the backlog's ranges may yet be delivered. They are in a
// segment that recovery could not read, or were skipped and wait in the quarantine.
func (s *Shard) hasHiddenRecordsLocked() bool {
	log := s.log.Stats()
	held, _ := s.log.Contents(s.account.opts.Sources)
	known := tally.Ranges(held).Without(tally.Ranges{{To: log.Confirmed}})
	hasUnreadSegment := log.BacklogRecords > int64(known.Count())
	return hasUnreadSegment || len(s.tally.Ranges(tally.Unreadable)) > 0
}

// VisitLetters calls visit for each letter that waits for delivery, and if withDead is set also for the dead ones. It
// fails unless it has read them all.
func VisitLetters(ctx context.Context, letters *deadletter.Store, withDead bool, visit func(*record.Record)) error {
	before := letters.Stats()
	dead := before.Of(deadletter.Dead).Letters
	readsDead := withDead && dead > 0
	toRead := before.Letters
	if !readsDead {
		toRead -= dead
	}
	if toRead > maxVisitedLetters {
		return fmt.Errorf("a dead-letter queue has %d records to read, and the limit is %d", toRead, maxVisitedLetters)
	}
	if err := visitWaiting(ctx, letters, visit); err != nil || !withDead {
		return err
	}
	// A listing misses a letter that is requeued or rewritten meanwhile, so the counts have to agree.
	if letters.Stats().Of(deadletter.Dead).Letters != dead {
		return errDeadMoved
	}
	if !readsDead {
		return nil
	}
	return visitDead(ctx, letters, dead, visit)
}

// visitWaiting reads by reference, and so also finds a letter that a retry moves within the store.
func visitWaiting(ctx context.Context, letters *deadletter.Store, visit func(*record.Record)) error {
	refs := letters.Waiting(func(deadletter.Ref, *deadletter.Letter) bool { return true })
	for len(refs) > 0 {
		page, err := letters.ReadWaiting(refs[:min(len(refs), pageLetters)], pageBytes)
		if err = errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		refs = refs[len(page):]
		hasLeft := func(l *deadletter.Letter) bool { return l == nil }
		for _, l := range slices.DeleteFunc(page, hasLeft) {
			visit(&l.Record)
		}
	}
	return nil
}

func visitDead(ctx context.Context, letters *deadletter.Store, expected int64, visit func(*record.Record)) error {
	var found int64
	for l, err := range letters.List() {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err == nil && l.Kind() == deadletter.Dead { // the count shows whether an error has hidden one
			found++
			visit(&l.Record)
		}
	}
	if found != expected {
		return errDeadMoved
	}
	return nil
}
