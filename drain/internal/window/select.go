package window

import (
	"cmp"
	"container/heap"
	"slices"

	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/drain/internal/source"
	"github.com/weir-agent/weir/internal/delivery/order"
	"github.com/weir-agent/weir/internal/delivery/threshold"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// Selection unblocks leading records of some keys, for one call or one spill. The first record of each key must be
// blocked, and the Keys must not change until List is called.
type Selection struct {
	keys    *Keys
	tracker *Tracker
	rests   oldestFirst
	taken   []*blockedRecord
	size    pace.Size

	newRanges int // how many more the records may add to the acknowledged ranges
	end       wab.Position
}

// leastNewRanges keeps calls from becoming tiny near threshold.Holes.
const leastNewRanges = 128

// Select begins a selection. No key may be given twice.
func (k *Keys) Select(keys []order.ID, t *Tracker) *Selection {
	holes := t.limits.Of(threshold.Holes)
	least := min(leastNewRanges, holes/2)
	s := &Selection{keys: k, tracker: t, newRanges: max((holes-t.Holes())/4, least), end: t.cursor}
	for _, key := range keys {
		s.rests = append(s.rests, k.queues.Of(key))
	}
	return s
}

// OnlyFirst limits the selection to one record of each key. Call it before any record is added.
func (s *Selection) OnlyFirst() {
	for i := range s.rests {
		s.rests[i] = s.rests[i][:1]
	}
}

// Shortest adds the records of the keys with the shortest queues, until the selection has that size. It leaves half
// of the new ranges to Oldest.
func (s *Selection) Shortest(limit pace.Size) {
	slices.SortFunc(s.rests, func(a, b rest) int { return cmp.Or(len(a)-len(b), a[0].At.Compare(b[0].At)) })
	kept := s.newRanges / 2
	s.newRanges -= kept
	for i := 0; i < len(s.rests) && s.size.Records < limit.Records; i++ {
		for s.rests[i].isBlocked() && s.add(s.rests[i], limit) {
			s.rests[i] = s.rests[i][1:]
		}
	}
	s.newRanges += kept
	s.rests = slices.DeleteFunc(s.rests, func(r rest) bool { return !r.isBlocked() })
}

// Oldest adds records in the order of the log, until the selection has that size or wanted returns false.
func (s *Selection) Oldest(limit pace.Size, wanted func(*record.Record) bool) {
	heap.Init(&s.rests)
	for len(s.rests) > 0 && wanted(&s.rests[0][0].Value.blocked.record) && s.add(s.rests[0], limit) {
		s.rests[0] = s.rests[0][1:]
		if s.rests[0].isBlocked() {
			heap.Fix(&s.rests, 0)
		} else {
			heap.Pop(&s.rests)
		}
	}
}

// add takes the first record of a rest if it fits. The first record of a selection may have any size.
func (s *Selection) add(from rest, limit pace.Size) bool {
	r := from[0].Value.blocked
	size := pace.Size{Records: s.size.Records + 1, Bytes: s.size.Bytes + len(r.record.Payload)}
	isOver := size.Records > limit.Records || size.Bytes > limit.Bytes
	if isOver && len(s.taken) > 0 {
		return false
	}
	if startsRange := r.span.From != s.end && !s.tracker.touchesAcked(r.span); startsRange {
		if s.newRanges == 0 || !r.span.From.Before(s.tracker.Horizon()) {
			return false
		}
		s.newRanges--
	}
	s.taken = append(s.taken, s.keys.take(&from[0].Value))
	s.size = size
	s.end = r.span.To
	return true
}

// TookAll reports whether no blocked record follows those that are selected.
func (s *Selection) TookAll() bool { return len(s.rests) == 0 }

// List returns the selected records.
func (s *Selection) List() source.List { return s.keys.listOf(s.taken) }

// rest is the part of a key's queue that has not been selected.
type rest []order.Entry[queued]

func (r rest) isBlocked() bool { return len(r) > 0 && r[0].Value.blocked != nil }

// oldestFirst implements heap.Interface.
type oldestFirst []rest

func (h oldestFirst) Len() int { return len(h) }

func (h oldestFirst) Less(i, j int) bool { return h[i][0].At.Compare(h[j][0].At) < 0 }

func (h oldestFirst) Swap(i, j int) { h[i], h[j] = h[j], h[i] }

func (h *oldestFirst) Push(r any) { *h = append(*h, r.(rest)) }

func (h *oldestFirst) Pop() any {
	*h = (*h)[:len(*h)-1]
	return nil // no caller needs it
}
