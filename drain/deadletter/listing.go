package deadletter

import (
	"cmp"
	"slices"
)

// A listing is the state of one pass over the store's files. A retry or a compaction moves a letter to the end of the
// store, also during a pass. The listing follows those moves, so that the pass has each letter exactly once.
//
//	the letter moves            the pass then
//	after it was yielded        skips its new copy
//	before the pass reaches it  yields its new copy, or reads it at the end if it has missed that copy
//
// The fields are guarded by Store.mu.
type listing struct {
	last entry // of the letter that was yielded last
	// isOwed has the letters that have moved, and says whether each has yet to be yielded.
	isOwed map[key]bool
}

func (s *Store) beginListing() *listing {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := &listing{isOwed: map[key]bool{}}
	s.listings = append(s.listings, l)
	return l
}

func (s *Store) endListing(l *listing) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.listings = slices.DeleteFunc(s.listings, func(other *listing) bool { return other == l })
}

// missedBy returns the letters that have moved to where a pass did not look, in the order of the files.
func (s *Store) missedBy(l *listing) (missed []placedRef) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for k, isOwed := range l.isOwed {
		if isOwed {
			missed = append(missed, placedRef{ref: Ref{k}})
		}
	}
	slices.SortFunc(missed, func(a, b placedRef) int { return compareInFiles(s.index[a.ref.key], s.index[b.ref.key]) })
	return missed
}

// noteMovesLocked tells the listings which letters are about to get a new copy. The caller holds mu.
func (s *Store) noteMovesLocked(letters []keyedEntry) {
	for _, l := range s.listings {
		for _, letter := range letters {
			old, isInStore := s.index[letter.key]
			_, hasMovedBefore := l.isOwed[letter.key]
			if isInStore && !hasMovedBefore {
				l.isOwed[letter.key] = compareInFiles(old, l.last) > 0
			}
		}
	}
}

// claim reports whether the pass may yield the copy of a letter that it has found at e, and if so counts it as yielded.
func (s *Store) claim(l *listing, k key, e entry) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	isOwed, hasMoved := l.isOwed[k]
	if hasMoved && !isOwed {
		return false
	}
	if hasMoved {
		l.isOwed[k] = false
	}
	l.last = e
	return true
}

// compareInFiles orders entries as a pass over the files meets them. The zero entry is first, as no file has number 0.
func compareInFiles(a, b entry) int {
	return cmp.Or(cmp.Compare(a.file, b.file), cmp.Compare(a.at, b.at))
}
