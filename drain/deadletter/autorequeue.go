package deadletter

import (
	"context"
	"slices"

	"github.com/weir-agent/weir/internal/delivery/autorequeue"
	"github.com/weir-agent/weir/wab/record"
)

// An entry of marks cannot say who has asked for a requeue, so it counts as an operator's. When weir requeues a letter
// by itself, it writes the letter again, with the reason from package autorequeue. A later entry of marks overrides
// that reason.

// AutoRequeue is like Requeue for a requeue that no operator has asked for. It applies to dead and failed letters, and
// ignores the other ids.
func (s *Store) AutoRequeue(ctx context.Context, ids ...record.ID) error {
	if err := s.beginWrite(ctx); err != nil {
		return err
	}
	defer s.endWrite()
	ids = s.deadOrFailed(ids)
	if len(ids) == 0 {
		return nil
	}
	defer s.announce()
	if err := s.rewriteAsRequeuedLocked(ids); err != nil && !IsNoSpace(err) {
		return err
	}
	// The others could not be read, or the disk has room only for marks. That can cause a duplicate, but no loss.
	_, err := s.writeMarksLocked(markRequeued, s.deadOrFailed(ids))
	return err
}

// deadOrFailed returns the ids whose letters have one of those kinds.
func (s *Store) deadOrFailed(ids []record.ID) (found []record.ID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range ids {
		e, ok := s.index[keyOf(id)]
		if ok && (e.kind == Dead || e.kind == Failed) {
			found = append(found, id)
		}
	}
	return found
}

// rewriteAsRequeuedLocked stores those letters again that it can read. The caller holds writeLock.
func (s *Store) rewriteAsRequeuedLocked(ids []record.ID) error {
	var refs []Ref
	for _, id := range ids {
		refs = append(refs, RefOf(id))
	}
	for len(refs) > 0 {
		// The drain reports an unreadable letter when it tries to send it.
		letters, _ := s.read(refs, int(s.fileBytes), func(entry) bool { return true })
		refs = refs[len(letters):]
		letters = slices.DeleteFunc(letters, func(l *Letter) bool { return l == nil })
		for _, l := range letters {
			*l = l.As(Requeued)
			l.Reason = autorequeue.Mark(l.Reason)
		}
		if err := s.addAllLocked(letters, false, onlyFreeSpace); err != nil {
			return err
		}
	}
	return nil
}

// describe gives a letter from a file the state that later marks have given its entry.
func (e entry) describe(l *Letter) {
	e.wait.describe(l)
	if !e.isAutoRequeued {
		l.Reason = autorequeue.Unmark(l.Reason)
	}
}
