package wab

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// erasePollInterval is how often Erase looks whether the segments have left the log.
const erasePollInterval = 20 * time.Millisecond

// Erase deletes the files that may hold the bytes of a record stored before the call (wab/README.md, "Erasure"). It
// seals the active segments, and waits until their records are confirmed. If ctx ends first, it deletes what it can,
// and returns an error. It never deletes an unconfirmed record, or the quarantine.
//
// Unless until is zero, Erase keeps the retained segments that have only records from that time or later. It does
// not wait for the confirmation of such a segment either, unless its file may have been reused.
func (l *Log) Erase(ctx context.Context, until time.Time) error {
	l.erasures.Add(1)
	defer l.erasures.Add(-1)
	for _, s := range l.shards {
		s.housekeeper.finishRemoval()
		s.shrink()
	}
	var errs []error
	for _, s := range l.shards {
		errs = append(errs, s.awaitRetired(ctx, until), l.retained.Erase(s.number, until))
	}
	return errors.Join(errs...)
}

// awaitRetired waits until no file from before the last shrink may hold a record to erase.
func (s *Shard) awaitRetired(ctx context.Context, until time.Time) error {
	tick := time.NewTicker(erasePollInterval)
	defer tick.Stop()
	for {
		s.mu.Lock()
		pending := s.preparer.beforeShrink != nil
		left := s.segs.first(func(f *segmentFile) bool {
			isOld := !s.writable || f.number <= s.preparer.retiredUpTo
			isBlank := f.index == 0 && f.phase == sealed // sealing has cut off whatever a reused file held
			isLater := !until.IsZero() && f.pristine && min(f.first, f.last) >= until.UnixNano()
			isLaterBacklog := isLater && f.recordsFrom(s.cursor.Next) > 0
			return isOld && !isBlank && !isLaterBacklog
		})
		s.mu.Unlock()
		if !pending && left == nil {
			return nil
		}
		select {
		case <-tick.C:
		case <-s.stop:
			return ErrClosed
		case <-ctx.Done():
			return fmt.Errorf("wab: erase %s: a segment is still in the log: %w", s.dir, ctx.Err())
		}
	}
}

// finishRemoval waits for a removal that began before Erase, because that may still make a spare.
func (h *housekeeper) finishRemoval() {
	h.removing.Lock()
	defer h.removing.Unlock()
}
