package window

import (
	"github.com/weir-agent/weir/drain/internal/source"
	"github.com/weir-agent/weir/internal/delivery/order"
	"github.com/weir-agent/weir/internal/delivery/threshold"
	"github.com/weir-agent/weir/wab"
)

// KeyCounts counts the records of each key in a backlog, within the window and beyond it.
//
// The window alone cannot tell many busy keys from an even backlog: it has a few records of each key in both cases.
// The difference is whether a key with a far shorter queue waits beyond the window. Only such a key gains from a spill.
type KeyCounts struct {
	limits  *threshold.Set
	queues  map[order.ID]counted // key 0 has the records without a key, and those of uncounted keys
	records int
}

type counted struct {
	records int
	last    wab.Position
}

// busyFactor is how many times as long as the shortest queue a busy one is. Chance makes smaller differences.
const busyFactor = 8

// KeyCounts begins a count with the records of the window.
func (k *Keys) KeyCounts() *KeyCounts {
	c := &KeyCounts{limits: k.limits, queues: map[order.ID]counted{}}
	for key, queue := range k.queues.All() {
		c.queues[key] = counted{records: len(queue), last: queue[len(queue)-1].At.InLog()}
		c.records += len(queue)
	}
	return c
}

// Count adds a record, and reports whether it is certainly the first of a key.
func (c *KeyCounts) Count(key order.ID, at wab.Position) (isFirst bool) {
	if _, known := c.queues[key]; !known && c.limits.Reaches(threshold.CountedKeys, len(c.queues)) {
		key = 0
	}
	queue := c.queues[key]
	queue.records++
	queue.last = source.Later(queue.last, at)
	c.queues[key] = queue
	c.records++
	return key != 0 && queue.records == 1
}

// Keys returns the keys that have been counted, in any order.
func (c *KeyCounts) Keys() (keys []order.ID) {
	for key := range c.queues {
		if key != 0 {
			keys = append(keys, key)
		}
	}
	return keys
}

// Busy returns the keys whose spill would let a far shorter queue be sent, or nil. No record from barrier on can be
// sent at present. The keys that are inStore have more records than were counted.
func (c *KeyCounts) Busy(barrier wab.Position, inStore map[order.ID]bool) map[order.ID]bool {
	shortest := c.records
	for key, queue := range c.queues {
		switch {
		case queue.last.Before(barrier), inStore[key]:
		case key == 0:
			shortest = 1
		default:
			shortest = min(shortest, queue.records)
		}
	}
	busy, theirRecords := map[order.ID]bool{}, 0
	for key, queue := range c.queues {
		if key != 0 && (inStore[key] || queue.records >= busyFactor*shortest) {
			busy[key] = true
			theirRecords += queue.records
		}
	}
	nobodyWaits := shortest == c.records
	restIsStillInTheWay := theirRecords <= c.records/2
	if nobodyWaits || restIsStillInTheWay {
		return nil
	}
	return busy
}
