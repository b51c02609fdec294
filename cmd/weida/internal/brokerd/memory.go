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

// limitHeap makes the garbage collector keep the process near the sum of its budgets, instead of at
// twice its live memory, unless GOMEMLIMIT is set. It returns a function that undoes this.
func (c *Config) limitHeap() (restore func()) {
	if os.Getenv("GOMEMLIMIT") != "" {
		return func() {}
	}
	limit := c.Broker.LinkMemory + int64(c.Broker.MaxConnections*max(1, len(c.Broker.Listen)))*connectionBytes
	limit += int64(c.Broker.MaxConnections*len(c.Web.addresses())) * connectionBytes
	for _, q := range c.Queues {
		limit += queueBytes + int64(max(0, q.KnownIDs-1<<16))*512
		if q.Durability == Memory {
			limit += memoryFactor * q.MaxBytes
		}
	}
	before := debug.SetMemoryLimit(limit)
	return func() { debug.SetMemoryLimit(before) }
}
