package deadletter

import (
	"cmp"
	"iter"
	"path"
	"slices"

	"github.com/weir-agent/weir/internal/delivery/threshold"
	"github.com/weir-agent/weir/internal/storage/segfile"
)

// pageBytes limits what InLogOrder reads at a time.
const pageBytes = 4 << 20

// placedRef is a letter, and where its record was in the log.
type placedRef struct {
	ref            Ref
	segment, index uint64
	shard          int
}

// InLogOrder iterates over the letters of the given kinds by shard, and within a shard in the order in which the log
// had their records. List does not keep that order, because compaction and retries move letters.
//
// It reads the store twice, and needs 40 bytes of memory for each letter. The store may be changed meanwhile. A letter
// that has left the store or these kinds when its page is read is skipped. Errors are yielded as by List.
func (s *Store) InLogOrder(kinds ...Kind) iter.Seq2[Letter, error] {
	want := func(e entry) bool { return slices.Contains(kinds, e.kind) }
	return func(yield func(Letter, error) bool) {
		placed := make([]placedRef, 0, s.Stats().Of(kinds...).Letters)
		hasAny := cap(placed) > 0
		mayHaveSome := func(f *file) bool {
			hidesLetters := f.damaged || f.locked
			return hidesLetters || hasAny && f.live > 0
		}
		for l, err := range s.each(mayHaveSome, want) {
			if err == nil {
				placed = append(placed, placeOf(&l))
			} else if !yield(Letter{}, err) {
				return
			}
		}
		slices.SortStableFunc(placed, comparePlaces)
		s.yieldPages(placed, want, yield)
	}
}

func placeOf(l *Letter) placedRef {
	name, _ := segfile.ParseName(path.Base(l.Segment)) // letters from no log keep the order of their indexes
	return placedRef{ref: RefOf(l.ID), segment: name.Number, index: l.Index, shard: l.Shard}
}

func comparePlaces(a, b placedRef) int {
	return cmp.Or(cmp.Compare(a.shard, b.shard), cmp.Compare(a.segment, b.segment), cmp.Compare(a.index, b.index))
}

func (s *Store) yieldPages(placed []placedRef, want func(entry) bool, yield func(Letter, error) bool) {
	s.limits.Note(threshold.PageLetters, len(placed))
	var refs []Ref
	for len(placed) > 0 {
		refs = refs[:0]
		for _, p := range placed[:min(len(placed), s.limits.Of(threshold.PageLetters))] {
			refs = append(refs, p.ref)
		}
		page, err := s.read(refs, pageBytes, want)
		if err != nil && !yield(Letter{}, err) {
			return
		}
		for _, l := range page {
			if l != nil && !yield(*l, nil) {
				return
			}
		}
		placed = placed[len(page):]
	}
}
