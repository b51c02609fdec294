// Package sendqueue is a part of package weida, which programs use instead.
//
// It implements a bounded, asynchronous queue of messages for one peer, and counts the messages it
// drops.
package sendqueue

import (
	"context"
	"sync"

	"github.com/weir-agent/weir/internal/base/event"
	"github.com/weir-agent/weir/weida/wire"
)

// Queue sends message copies to one peer in order, so that a slow peer does not delay others. It is
// bounded by message count and payload bytes, and copies that do not fit are dropped.
type Queue struct {
	link                Link
	maxBytes, maxCopies int

	mu        sync.Mutex
	queue     []Copy
	bytes     int // queued payload bytes, including streamed copies
	popped    int // copies that writeLoop is writing
	writing   bool
	dropped   int         // copies that were queued and could not be written
	finishing int         // streamed copies that are complete and not yet written
	space     event.Event // fires when space is freed
	idle      event.Event // fires when nothing is queued or being written
}

// Link is the connection that a Queue writes to.
type Link interface {
	// SendWhole sends copies on one stream. All but the last are short, and their total size is at
	// most BatchBytes.
	SendWhole(copies []Copy) error
	// BatchBytes returns the maximum size of the batch preceding a transfer, as measured by
	// wire.InBatch.
	BatchBytes() int
	// Ended reports whether the link has ended.
	Ended() bool
	// Spawn starts a goroutine, unless the runtime has shut down.
	Spawn(f func()) bool
}

// New returns a queue with the given limits.
func New(link Link, maxBytes, maxCopies int) *Queue {
	return &Queue{link: link, maxBytes: maxBytes, maxCopies: maxCopies}
}

// Copy is a complete message encoded for one peer. All copies of a message share its payload.
type Copy struct {
	Head  []byte // header, followed by the payload if it is short
	Rest  []byte // payload, if not in Head
	Bytes int    // payload length
	Topic string
	Drops *DropTable
}

// HeadBytes returns the length of the header.
func (p *Copy) HeadBytes() uint64 { return uint64(len(p.Head) + len(p.Rest) - p.Bytes) }

// Put queues p, or returns the reason it does not fit.
func (c *Queue) Put(p Copy) Cause {
	c.mu.Lock()
	cause := c.checkSpaceLocked(p.Bytes)
	if cause != NotDropped {
		c.mu.Unlock()
		return cause
	}
	c.putAndUnlock(p)
	return NotDropped
}

// PutWait waits until there is space for a payload of the given size or ctx is done. It then calls
// make under the lock and queues the result, so copies are created in the order they are sent.
func (c *Queue) PutWait(ctx context.Context, bytes int, make func() (Copy, error)) error {
	c.mu.Lock()
	for c.checkSpaceLocked(bytes) != NotDropped {
		space := c.space.Next()
		c.mu.Unlock()
		select {
		case <-space:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		c.mu.Lock()
	}
	p, err := make()
	if err != nil {
		c.mu.Unlock()
		return err
	}
	c.putAndUnlock(p)
	return nil
}

// checkSpaceLocked returns the limit that a copy of this size would exceed, or NotDropped.
func (c *Queue) checkSpaceLocked(bytes int) Cause {
	switch {
	case bytes > c.maxBytes-c.bytes:
		return overBytes
	case len(c.queue) >= c.maxCopies:
		return overMessages
	}
	return NotDropped
}

// putAndUnlock queues p, releases c.mu and starts writeLoop if it is not running.
func (c *Queue) putAndUnlock(p Copy) {
	c.queue = append(c.queue, p)
	c.bytes += p.Bytes
	start := !c.writing
	c.writing = true
	c.mu.Unlock()
	if start && !c.link.Spawn(c.writeLoop) {
		c.abandon() // the runtime has shut down and closed the link
	}
}

// pop removes as many copies as fit on one stream and frees their space.
func (c *Queue) pop(into []Copy, batchBytes int) []Copy {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.queue) == 0 {
		c.queue, c.popped, c.writing = nil, 0, false
		c.idle.Broadcast()
		return nil
	}
	n, bytes := 1, c.queue[0].Bytes
	for ; n < len(c.queue) && len(c.queue[n-1].Rest) == 0; n++ {
		if batchBytes -= wire.InBatch(len(c.queue[n-1].Head)); batchBytes < 0 {
			break
		}
		bytes += c.queue[n].Bytes
	}
	into = append(into[:0], c.queue[:n]...)
	clear(c.queue[:n])
	c.queue, c.popped = c.queue[n:], n
	c.freeLocked(bytes)
	return into
}

// Waiting returns the number of queued copies and bytes. Only bytes includes streamed copies.
func (c *Queue) Waiting() (copies, bytes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.queue), c.bytes
}

// Undelivered returns the number of copies that were accepted and are not written: those that still may be,
// including streamed copies that are complete, and those that failed.
func (c *Queue) Undelivered() (waiting, dropped int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.queue) + c.popped + c.finishing, c.dropped
}

// WaitFlushed waits until nothing is queued or being written.
func (c *Queue) WaitFlushed(ctx context.Context) error {
	c.mu.Lock()
	if !c.writing {
		c.mu.Unlock()
		return nil
	}
	idle := c.idle.Next()
	c.mu.Unlock()
	select {
	case <-idle:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// freeLocked releases space and wakes blocked senders.
func (c *Queue) freeLocked(bytes int) {
	c.bytes -= bytes
	c.space.Broadcast()
}

// writeLoop writes queued copies until the queue is empty or the link closes.
func (c *Queue) writeLoop() {
	for copies := c.pop(nil, c.link.BatchBytes()); len(copies) > 0; copies = c.pop(copies, c.link.BatchBytes()) {
		if err := c.link.SendWhole(copies); err != nil {
			c.drop(copies, CauseOf(err))
			if c.link.Ended() {
				c.abandon()
				return
			}
		}
	}
}

// abandon drops all queued copies.
func (c *Queue) abandon() {
	for copies := c.pop(nil, 0); len(copies) > 0; copies = c.pop(copies, 0) {
		c.drop(copies, Unsent)
	}
}

// drop counts the copies of the last pop as dropped.
func (c *Queue) drop(copies []Copy, cause Cause) {
	c.mu.Lock()
	c.dropped += len(copies)
	c.popped = 0
	c.mu.Unlock()
	for _, p := range copies {
		p.Drops.Add(p.Topic, cause)
	}
}
