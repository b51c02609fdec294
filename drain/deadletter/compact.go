package deadletter

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"
)

// maxCopiedFiles is the most files that compaction copies after one change to the store.
const maxCopiedFiles = 4

// The pause before a failed copy is tried again doubles within these bounds. Each attempt reads a whole file.
const minCopyPause, maxCopyPause = time.Second, time.Minute

// Compact does what each change of the store does besides: it frees the space of removed letters, and restores the
// reserve for a full disk. Call it now and then, because the last change may have failed to. It also takes the
// letters out of the store whose file is gone, or that a read has found damaged; see Stats.Lost. An empty store
// without such work does no I/O. It returns what still fails.
func (s *Store) Compact(ctx context.Context) error {
	if err := s.beginWrite(ctx); err != nil {
		return err
	}
	defer func() { <-s.writeLock }()
	unverified := s.verifyLocked()
	s.compactLocked()
	unflagged := s.updateWaitFlagLocked()
	return errors.Join(unverified, unflagged, s.Stats().CleanError, s.resizeReserveLocked(s.reserveFor(nil)))
}

// compactLocked reclaims space from the oldest files, and keeps the outcome for Stats. The caller holds writeLock.
func (s *Store) compactLocked() {
	copied := 0
	for f := s.nextToCompact(); f != nil; f = s.nextToCompact() {
		if f.live > 0 {
			if copied == maxCopiedFiles || s.opts.Now().Before(s.copyAt) {
				return
			}
			copied++
		}
		err := s.compactFileLocked(f)
		s.mu.Lock()
		s.compactErr = err
		s.mu.Unlock()
		if err != nil {
			return
		}
	}
}

func (s *Store) compactFileLocked(f *file) error {
	if f.live > 0 {
		if err := s.copyLiveLocked(f); err != nil {
			s.copyPause = min(max(2*s.copyPause, minCopyPause), maxCopyPause)
			s.copyAt = s.opts.Now().Add(s.copyPause)
			return err
		}
		s.copyPause = 0
	}
	return s.removeFileLocked(f)
}

// removeEmptyLocked removes the oldest files up to the first with a live letter. The caller holds
// writeLock.
func (s *Store) removeEmptyLocked() error {
	for f := s.nextToCompact(); f != nil && f.live == 0; f = s.nextToCompact() {
		if err := s.removeFileLocked(f); err != nil {
			return err
		}
	}
	return nil
}

// nextToCompact returns the oldest file if it has no live letters or the store holds too much
// garbage, or if Rewrite asked for it. Otherwise it returns nil.
func (s *Store) nextToCompact() *file {
	s.mu.Lock()
	defer s.mu.Unlock()
	// Marks for the letters in a file that is passed by get lost, so those letters may come back.
	i := slices.IndexFunc(s.files, func(f *file) bool { return !f.opaque })
	if s.iterators > 0 || i < 0 || s.files[i].readFailed ||
		s.out != nil && s.files[i] == s.out.file {
		return nil
	}
	var size, bytes int64
	for _, f := range s.files {
		if !f.opaque {
			size += f.size
			bytes += f.bytes
		}
	}
	f := s.files[i]
	if f.live == 0 || f.number <= s.rewriteTo || size-bytes > bytes/slackShare+slackFiles*s.fileBytes {
		return f
	}
	return nil
}

// copyLiveLocked copies the live letters of f to the end of the log. The caller holds writeLock.
func (s *Store) copyLiveLocked(f *file) error {
	var letters []*Letter
	var bytes int64
	var failed error
	// One old letter can keep all later files from being removed. But the marks must not lose their space.
	where := onlyFreeSpace
	if f.bytes <= s.reserveLeftLocked()/2 {
		where = alsoTheReserve
	}
	flush := func() bool {
		failed = s.addAllLocked(letters, false, where)
		letters, bytes = letters[:0], 0
		return failed == nil
	}
	s.eachIn(f, f.size, 0, func(entry) bool { return true }, func(l Letter, err error) bool {
		if err != nil {
			s.mu.Lock()
			if f.suspect { // otherwise a read has failed
				s.noteDamageLocked(f, 1)
			}
			s.mu.Unlock()
			return true
		}
		letters = append(letters, &l)
		bytes += letterBytes(&l)
		return bytes < s.fileBytes || flush()
	})
	if failed == nil {
		flush()
	}
	if failed != nil {
		return fmt.Errorf("deadletter: clean %s: %w", f.name, failed)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if f.live > 0 { // the remaining letters are damaged or currently unreadable
		return fmt.Errorf("deadletter: clean %s: %d letters cannot be read, so the file is kept", f.name, f.live)
	}
	return nil
}

// removeFileLocked removes a file that has no live letters. A damaged file is renamed instead. The
// caller holds writeLock.
func (s *Store) removeFileLocked(f *file) error {
	var err error
	if f.damaged {
		err = s.fs.Rename(f.name, f.name+damagedSuffix)
	} else {
		err = s.fs.Remove(f.name)
	}
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		// Make the removal durable before a later file is removed. Otherwise a crash could restore
		// this file's letters without the marks that deleted them.
		err = s.fs.SyncDir(".")
	}
	if err != nil {
		return fmt.Errorf("deadletter: clean %s: %w", f.name, err)
	}
	s.mu.Lock()
	s.files = slices.DeleteFunc(s.files, func(o *file) bool { return o == f })
	s.mu.Unlock()
	return nil
}
