package deadletter

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"time"

	"github.com/weir-agent/weir/internal/storage/readback"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/wab/vfs"
)

// The index says which letters the files had when they were written or loaded. If a file is damaged or removed later,
// its letters would wait forever, and so would the later letters of their keys.
//
// A file becomes suspect when a read meets damage or misses a letter, or when the directory lacks it or shows it too
// short. Compact then reads it whole:
//
//	a live letter of the file                          the letter
//	verifies                                           stays
//	is not found, but a read fails or a key is missing stays, because that proves nothing
//	is not found, and an earlier copy verifies         continues from that copy, as it would after Open
//	is not found otherwise                             leaves the index, and counts in Stats.Lost
//
// Nothing is written, because the next Open finds the same.

// listInterval is how often a store with letters compares its files with the directory.
const listInterval = 5 * time.Second

// errUnproven means that a file may have more than could be read.
var errUnproven = errors.New("a read has failed, or a key is missing")

// finding is what a complete read of a file has shown.
type finding struct {
	isGone  bool
	lacks   int64           // bytes at its end
	regions int             // that are damaged
	intact  map[uint32]bool // the live letters that verify, by entry.at
}

func (s *Store) setSuspect(f *file, isSuspect bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f.suspect = isSuspect
}

// verifyLocked applies the table above. The caller holds writeLock, so the index and the list of files do not change.
func (s *Store) verifyLocked() error {
	failed := s.compareDirectoryLocked()
	findings := map[uint64]finding{}
	isSuspect := func(f *file) bool { return f.suspect }
	for f, _ := s.nextFile(0, isSuspect); f != nil; f, _ = s.nextFile(f.number, isSuspect) {
		s.setSuspect(f, false) // after a failure, the next read or listing raises the suspicion again
		found, err := s.readWholeLocked(f, func(item) {})
		hasChanged := found.isGone || found.lacks > 0 || found.regions > f.regions || len(found.intact) < f.live
		if err == nil && hasChanged {
			findings[f.number] = found
		}
	}
	if len(findings) == 0 {
		return failed
	}
	missing := map[key]entry{}
	for k, e := range s.index {
		if found, wasRead := findings[e.file]; wasRead && !found.intact[e.at] {
			missing[k] = e
		}
	}
	copies, err := s.findCopiesLocked(missing)
	if err != nil {
		return errors.Join(failed, err)
	}
	_ = s.closeOutputLocked() // it is synced, and may be one of those files
	s.applyFindingsLocked(findings, missing, copies)
	s.announce()
	return failed
}

// compareDirectoryLocked makes the files suspect that the directory lacks or shows too short.
func (s *Store) compareDirectoryLocked() error {
	now := s.opts.Now()
	if len(s.index) == 0 || now.Before(s.listAt) {
		return nil
	}
	s.listAt = now.Add(listInterval)
	entries, err := s.fs.ReadDir(".")
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("deadletter: list the store: %w", err)
	}
	sizes := map[string]int64{}
	for _, e := range entries {
		sizes[e.Name] = e.Size
	}
	for _, f := range s.files {
		if sizes[f.name] < f.size {
			s.setSuspect(f, true)
		}
	}
	return nil
}

// readWholeLocked calls visit for each item of f. If it returns no error, f has no other items.
func (s *Store) readWholeLocked(f *file, visit func(item)) (finding, error) {
	handle, err := s.fs.OpenRead(f.name)
	if errors.Is(err, fs.ErrNotExist) {
		return finding{isGone: true}, nil
	}
	if err != nil {
		return finding{}, err
	}
	defer handle.Close() // read-only
	size, err := provenSize(handle, f.size)
	found := finding{lacks: f.size - size, intact: map[uint32]bool{}}
	if err != nil || size <= segment.HeaderBytes {
		return found, err
	}
	w, _, err := openWalker(f.name, sizedFile{handle}, size, s.opts.Codec)
	if isDamagedHeader(w, err) {
		found.regions = 1
		return found, nil
	}
	if err != nil {
		return finding{}, err
	}
	for it, ok := w.next(); ok; it, ok = w.next() {
		switch {
		case it.locked, w.readErr != nil:
			return finding{}, errUnproven
		case it.damage != nil:
			found.regions++
		case it.letter != nil:
			if _, isLive := s.liveEntry(f, it); isLive {
				found.intact[it.at] = true
			}
		}
		visit(it)
	}
	return found, w.readErr
}

// isDamagedHeader reports whether those results of openWalker come from the bytes, and not from a failed read.
func isDamagedHeader(w *walker, err error) bool {
	_, isCorrupt := errors.AsType[*CorruptError](err)
	return isCorrupt && w == nil
}

// provenSize returns the size that was written, or less if both the attribute and a read show that.
func provenSize(handle vfs.File, written int64) (int64, error) {
	reported, err := handle.Size()
	if err != nil {
		return 0, err
	}
	size := readback.Size(handle, reported)
	if size >= written {
		return written, nil
	}
	if endsThere, err := readback.EndsAt(handle, size); !endsThere {
		return 0, errors.Join(errUnproven, err)
	}
	return size, nil
}

// sizedFile is read only within its proven size, so a read that ends early has failed.
type sizedFile struct{ vfs.File }

func (f sizedFile) ReadAt(b []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(b, off)
	if n < len(b) && errors.Is(err, io.EOF) {
		return n, io.ErrUnexpectedEOF
	}
	return n, err
}

// findCopiesLocked returns the last intact copy of each missing letter that has one. Each failed attempt leaves one.
func (s *Store) findCopiesLocked(missing map[key]entry) (map[key]entry, error) {
	var newest uint64
	for _, e := range missing {
		newest = max(newest, e.file)
	}
	copies := map[key]entry{}
	for _, f := range s.files {
		if f.number > newest || f.readFailed {
			continue
		}
		_, err := s.readWholeLocked(f, func(it item) {
			if it.markType == markDeleted {
				for i := range len(it.ids) / 32 {
					delete(copies, keyOf(idAt(it.ids, i)))
				}
			}
			if it.letter == nil {
				return
			}
			if e, isMissing := missing[keyOf(it.letter.ID)]; isMissing {
				e.file = f.number
				e.at = it.at
				copies[keyOf(it.letter.ID)] = e
			}
		})
		if err != nil {
			return nil, fmt.Errorf("deadletter: search %s for copies of damaged letters: %w", f.name, err)
		}
	}
	return copies, nil
}

// applyFindingsLocked changes the index and the counts in one step, so that Stats explains every letter that has left.
func (s *Store) applyFindingsLocked(findings map[uint64]finding, missing, copies map[key]entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for k := range missing {
		if e, hasCopy := copies[k]; hasCopy && !findings[e.file].isGone {
			s.putLocked(s.fileLocked(e.file), k, e)
			continue
		}
		s.dropLocked(k)
		s.lost++
	}
	for number, found := range findings {
		f := s.fileLocked(number)
		f.size -= found.lacks
		s.noteDamageLocked(f, found.regions)
	}
	// If an operator puts such a file back, compaction must not take it for one without letters.
	s.files = slices.DeleteFunc(s.files, func(f *file) bool { return findings[f.number].isGone })
	s.compactErr = nil
	s.copyAt = time.Time{}
}

// noteDamageLocked notes that f has at least that many damaged regions. The caller holds mu.
func (s *Store) noteDamageLocked(f *file, regions int) {
	f.damaged = true
	if regions > f.regions {
		s.damages += regions - f.regions
		f.regions = regions
	}
}
