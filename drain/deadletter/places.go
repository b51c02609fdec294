package deadletter

import (
	"strconv"
	"strings"
)

// Place says where the record of a letter was in the write-ahead log.
type Place struct {
	Ref     Ref
	Segment uint64 // its number, or 0 if the record is from no log
	Index   uint32
	Shard   int32
	Source  uint8
	Kind    Kind
}

// segmentNumber returns the number in a segment's address, or 0. It runs for each letter that is stored or loaded, so
// it does not validate the rest of the address.
func segmentNumber(address string) uint64 {
	_, name, _ := strings.Cut(address, "/seg_")
	digits, _, _ := strings.Cut(name, "-")
	number, err := strconv.ParseUint(digits, 10, 62)
	if err != nil {
		return 0
	}
	return number
}

// Changes returns a number that rises whenever a letter enters or leaves the store, or changes its kind. It does no
// I/O.
func (s *Store) Changes() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.changes + s.version // Reread replaces the index, and raises only the version.
}

// Places returns the places of all letters, in no order. It does no I/O.
func (s *Store) Places() []Place {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := make([]Place, 0, len(s.index))
	for k, e := range s.index {
		all = append(all, Place{
			Ref: Ref{k}, Segment: e.segment, Index: e.index, Shard: e.shard, Source: uint8(e.source), Kind: e.kind,
		})
	}
	return all
}

// ReadAnyKind is like ReadWaiting, but reads dead letters too.
func (s *Store) ReadAnyKind(refs []Ref, maxBytes int) ([]*Letter, error) {
	return s.read(refs, maxBytes, func(entry) bool { return true })
}
