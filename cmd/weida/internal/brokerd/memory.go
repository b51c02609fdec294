package brokerd

import (
	"os"
	"runtime/debug"
)

// Generous estimates of the memory that link_memory does not cover, in bytes.
const (
	connectionBytes = 80 << 10
	queueBytes      = 48 << 20 // the ids, the log's buffers and the messages about to be delivered
	// memoryFactor is what a message of a queue in memory takes, relative to what max_bytes counts.
	memoryFactor = 4
)

// receiveWindow returns the unread bytes that one link may have. About ten links that a full queue
// blocks then fit into link_memory.
func (b *Broker) receiveWindow() int { return int(min(max(b.LinkMemory/24, 2<<20), 16<<20)) }

// maxAdmitting returns a limit on a queue's concurrent requests that link_memory enforces first, so
// that stalled requests cost their own senders.
func (b *Broker) maxAdmitting() int { return int(b.LinkMemory / (8 << 10)) }

// queueMemory returns about the most that a durable queue takes.
func queueMemory(knownIDs int) int64 { return queueBytes + int64(max(0, knownIDs-1<<16))*512 }

// heapLimit returns the sum of the budgets for links and for the configured queues.
func (c *Config) heapLimit() int64 {
	bindings := max(1, len(c.Broker.Listen)) + len(c.Web.addresses())
	limit := c.Broker.LinkMemory + int64(c.Broker.MaxConnections*bindings)*connectionBytes
	for _, q := range c.Queues {
		limit += queueMemory(q.KnownIDs)
		if q.Durability == Memory {
			limit += memoryFactor * q.MaxBytes
		}
	}
	return limit
}

// limitHeap makes the garbage collector keep the process near limit, instead of at twice its live memory,
// unless GOMEMLIMIT is set. It returns a function that undoes this.
func limitHeap(limit int64) (restore func()) {
	if os.Getenv("GOMEMLIMIT") != "" {
		return func() {}
	}
	before := debug.SetMemoryLimit(limit)
	return func() { debug.SetMemoryLimit(before) }
}
