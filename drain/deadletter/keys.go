package deadletter

import (
	"context"
	"slices"
	"time"
)

// Reread reads the files again if a key was missing for one of them, and so finds the letters that
// the codec has since got the key for.
func (s *Store) Reread(ctx context.Context) error {
	if err := s.beginWrite(ctx); err != nil {
		return err
	}
	defer s.endWrite()
	fresh := &Store{fs: s.fs, opts: s.opts, index: map[key]entry{}, byShard: map[int32]*amounts{}}
	s.mu.Lock()
	locked := slices.ContainsFunc(s.files, func(f *file) bool { return f.locked })
	for _, f := range s.files { // with the known sizes: what follows a failed sync is not durable
		fresh.files = append(fresh.files, &file{number: f.number, name: f.name, size: f.size, isMeasured: true})
	}
	s.mu.Unlock()
	if !locked {
		return nil
	}
	if err := s.closeOutputLocked(); err != nil {
		return err
	}
	for _, f := range slices.Clone(fresh.files) {
		if err := fresh.loadFile(f, false); err != nil {
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.index, s.files, s.damages = fresh.index, fresh.files, fresh.damages
	s.total = fresh.total
	s.byShard = fresh.byShard
	s.version++
	s.changed.Broadcast()
	return nil
}

// Rewrite copies the letters to new files and removes the old ones, so that the store needs only the
// codec's first key. Files that cannot be read stay. So do all of them while a List is in progress;
// a later change of the store completes the work.
func (s *Store) Rewrite(ctx context.Context) error {
	if err := s.beginWrite(ctx); err != nil {
		return err
	}
	err := s.closeOutputLocked()
	s.mu.Lock()
	last := s.highest
	s.rewriteTo = last
	s.compactErr = nil
	s.mu.Unlock()
	s.copyAt = time.Time{}
	s.endWrite()
	for err == nil { // each round copies a few files, so that other writers get their turn
		if err = s.beginWrite(ctx); err != nil {
			break
		}
		f := s.nextToCompact()
		s.endWrite()
		err = s.Stats().CleanError
		if f == nil || f.number > last {
			break
		}
	}
	return err
}
