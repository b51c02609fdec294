package deadletter

import (
	"strconv"
	"strings"

	"github.com/weir-agent/weir/internal/base/hidden"
	"github.com/weir-agent/weir/internal/delivery/letterindex"
	"github.com/weir-agent/weir/wab/record"
)

// placeIndex lets the engine find letters by their places in the log.
type placeIndex = hidden.Field[letterindex.Index[Letter, record.ID]]

func (s *Store) offerPlaces() {
	hidden.Set(s, letterindex.Index[Letter, record.ID]{
		Changes: s.countChanges, Places: s.places, Read: s.readAnyKind, AutoRequeue: s.autoRequeue,
	})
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

func (s *Store) countChanges() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.changes + s.version // Reread replaces the index, and raises only the version.
}

func (s *Store) places() []letterindex.Place {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := make([]letterindex.Place, 0, len(s.index))
	for k, e := range s.index {
		all = append(all, letterindex.Place{
			Key: k, Segment: e.segment, Index: e.index, Shard: e.shard, Source: uint8(e.source),
		})
	}
	return all
}

func (s *Store) readAnyKind(keys []letterindex.Key, maxBytes int) ([]*Letter, error) {
	refs := make([]Ref, len(keys))
	for i, k := range keys {
		refs[i] = Ref{k}
	}
	return s.read(refs, maxBytes, func(entry) bool { return true })
}
