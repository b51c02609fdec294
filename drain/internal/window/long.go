package window

import (
	"cmp"
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/internal/delivery/order"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

const (
	// A long queue has at least 1/longShare of the records that are in the way, and needs at least longCalls calls.
	longShare = 32
	longCalls = 4
)

// Long returns the keys that take a large share of the window up to the horizon, and whose first record was read
// before a time. call is the most that one call takes of a key.
func (k *Keys) Long(horizon wab.Position, call pace.Size, readBefore time.Time) map[order.ID]bool {
	sizes, total := map[order.ID]pace.Size{}, pace.Size{}
	for key, queue := range k.queues.All() {
		size := pace.Size{Records: k.queues.CountBefore(key, order.PositionOf(horizon))}
		for i := range size.Records {
			size.Bytes += queue[i].Value.memory
		}
		total.Records += size.Records
		total.Bytes += size.Bytes
		needsManyCalls := size.Records >= longCalls*call.Records || size.Bytes >= longCalls*call.Bytes
		if needsManyCalls && queue[0].Value.since < readBefore.UnixNano() {
			sizes[key] = size
		}
	}
	long := map[order.ID]bool{}
	for key, size := range sizes {
		if size.Records > total.Records/longShare || size.Bytes > total.Bytes/longShare {
			long[key] = true
		}
	}
	return long
}

// HasRecordFrom reports whether the window has a record with a key that was read before a time.
func (k *Keys) HasRecordFrom(readBefore time.Time) bool {
	for _, queue := range k.queues.All() {
		if queue[0].Value.since < readBefore.UnixNano() {
			return true
		}
	}
	return false
}

// Queue describes the records of one key in the window.
type Queue struct {
	Key     order.ID
	Records int
	First   wab.Position
	// Blocked is one of them, for reading the key. It is the first record if that is blocked.
	Blocked *record.Record
}

// Longest returns up to n queues with blocked records, the longest first.
func (k *Keys) Longest(n int) []Queue {
	var all []Queue
	for key, queue := range k.queues.All() {
		if r := cmp.Or(queue[0].Value.blocked, queue[len(queue)-1].Value.blocked); r != nil {
			all = append(all, Queue{Key: key, Records: len(queue), First: k.First(key), Blocked: &r.record})
		}
	}
	slices.SortFunc(all, func(a, b Queue) int {
		return cmp.Or(b.Records-a.Records, order.PositionOf(a.First).Compare(order.PositionOf(b.First)))
	})
	return all[:min(n, len(all))]
}
