package deadletter

import (
	"cmp"
	"slices"
	"time"

	"github.com/weir-agent/weir/wab/record"
)

// MaxStrikes is the highest Letter.Strikes that the store keeps.
const MaxStrikes = 14

// wait says whether a letter awaits redelivery. A parked letter with n strikes has parked+n.
type wait uint8

const (
	final wait = iota
	requeued
	parked
)

func waitOf(l *Letter) wait {
	switch {
	case l.Requeued:
		return requeued
	case l.Parked:
		return parked + wait(min(max(l.Strikes, 0), MaxStrikes))
	}
	return final
}

// describe is the inverse of waitOf.
func (w wait) describe(l *Letter) {
	l.Requeued, l.Parked, l.Strikes = w == requeued, w >= parked, int(max(w, parked)-parked)
}

// State returns "final", "parked" or "requeued".
func (l Letter) State() string {
	return [...]string{final: "final", requeued: "requeued", parked: "parked"}[min(waitOf(&l), parked)]
}

// Ref refers to a letter. Refs are comparable.
type Ref struct{ key key }

// RefOf returns the Ref of the letter with the given id.
func RefOf(id record.ID) Ref { return Ref{keyOf(id)} }

// Waiting returns the requeued and parked letters for which want is true, in the order of List. It
// does no I/O, so want sees only Shard, Died and the state. want must not call the store.
func (s *Store) Waiting(want func(Ref, *Letter) bool) []Ref {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.total.of(Requeued, Failed, Blocked, Spilled).Letters == 0 {
		return nil
	}
	var refs []Ref
	var l Letter
	for k, e := range s.index {
		if e.wait == final {
			continue
		}
		l.Shard, l.Died = int(e.shard), time.Unix(0, e.died)
		if e.wait.describe(&l); want(Ref{k}, &l) {
			refs = append(refs, Ref{k})
		}
	}
	slices.SortFunc(refs, func(a, b Ref) int { return compareInFiles(s.index[a.key], s.index[b.key]) })
	return refs
}

// ReadWaiting reads a prefix of refs: at least one, and then as many as belong to the same shard
// and fit into maxBytes. It returns one element for each. The element is nil if the letter has left
// the store, is final or cannot be read; in the last case the error says why.
func (s *Store) ReadWaiting(refs []Ref, maxBytes int) ([]*Letter, error) {
	return s.read(refs, maxBytes, func(e entry) bool { return e.kind != Dead })
}

// read is like ReadWaiting for the letters that want selects.
func (s *Store) read(refs []Ref, maxBytes int, want func(entry) bool) ([]*Letter, error) {
	var letters []*Letter
	resume := s.suspendCompaction()
	defer resume()
	type span struct {
		first   uint32
		letters int
	}
	wanted, files := make(map[key]int, len(refs)), map[uint64]*span{}
	var shard int32
	var entries []entry // parallel to letters
	s.mu.Lock()
	for i, r := range refs {
		e, ok := s.index[r.key]
		if ok && want(e) {
			if maxBytes -= int(e.bytes); len(wanted) > 0 && (maxBytes < 0 || e.shard != shard) {
				break
			}
			wanted[r.key] = i
			shard = e.shard
			in := files[e.file]
			if in == nil {
				in = &span{first: e.at}
				files[e.file] = in
			}
			in.first = min(in.first, e.at)
			in.letters++
		}
		letters = append(letters, nil)
		entries = append(entries, e)
	}
	s.mu.Unlock()
	var failed error
	isWanted := func(f *file) bool { return files[f.number] != nil }
	for f, size := s.nextFile(0, isWanted); f != nil; f, size = s.nextFile(f.number, isWanted) {
		in := files[f.number]
		s.eachIn(f, size, in.first, want, func(l Letter, err error) bool {
			failed = cmp.Or(failed, err)
			if i, ok := wanted[keyOf(l.ID)]; ok && err == nil {
				letters[i] = &l
				delete(wanted, keyOf(l.ID))
				in.letters--
			}
			return in.letters > 0
		})
	}
	if len(wanted) == 0 { // any damage is elsewhere
		return letters, nil
	}
	hasMoved := false
	s.mu.Lock()
	for k, i := range wanted {
		now, isInStore := s.index[k]
		isUnchanged := now == entries[i]
		isStillWanted := isInStore && want(now)
		if isStillWanted && !isUnchanged {
			hasMoved = true
		}
		if isUnchanged && failed == nil {
			failed = &CorruptError{File: fileName(entries[i].file), Reason: "the file is gone, or has lost its end"}
		}
	}
	s.mu.Unlock()
	if hasMoved { // the caller would take it for dropped, and let later letters overtake it
		return s.read(refs, maxBytes, want)
	}
	return letters, failed
}

// Has reports whether the store has a letter with that id. It does no I/O.
func (s *Store) Has(id record.ID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, ok := s.index[keyOf(id)]
	return ok
}

// KindOf returns the kind of the letter with that id, if the store has it. It does no I/O.
func (s *Store) KindOf(id record.ID) (kind Kind, isThere bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	e, isThere := s.index[keyOf(id)]
	return e.kind, isThere
}
