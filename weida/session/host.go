package session

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/internal/base/event"
	"github.com/weir-agent/weir/weida/internal/message"
)

// Host holds the state shared by a runtime's links: options and tracked goroutines.
type Host struct {
	Options    Options
	Draining   atomic.Bool
	Tasks      sync.WaitGroup
	Duplicates atomic.Uint64 // transfers discarded as duplicates
	budget     *budget       // nil without Options.LinkMemory
	crowded    atomic.Bool   // there are more than crowd links

	// Flushing counts the outboxes that are being sent. A drain waits for them, and lets them redial.
	Flushing event.Pending
	// Undelivered counts the messages that no live link accounts for: those in outboxes, those that a
	// closed endpoint left behind, and those dropped during a drain.
	Undelivered atomic.Int64
	waiting     event.Pending // one-way messages that have arrived, and that the application has not taken

	mu     sync.Mutex
	closed bool
	conns  map[*Conn]struct{}
}

// NewHost returns a host, or an error if opts is invalid.
func NewHost(opts Options) (*Host, error) {
	filled, err := opts.withDefaults()
	return &Host{Options: filled, budget: newBudget(filled.LinkMemory), conns: make(map[*Conn]struct{})}, err
}

// addConn registers a link. On success, the caller must call h.Tasks.Done.
func (h *Host) addConn(c *Conn) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	forOutbox := c.Link.Info().Dialled && h.Flushing.Count() > 0
	if h.closed || h.Draining.Load() && !forOutbox {
		return message.ErrClosed
	}
	h.conns[c] = struct{}{}
	h.crowded.Store(len(h.conns) > crowd)
	h.Tasks.Add(1)
	return nil
}

func (h *Host) removeConn(c *Conn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.conns, c)
	h.crowded.Store(len(h.conns) > crowd)
}

// Spawn starts a goroutine tracked by h.Tasks, unless the host is closed.
func (h *Host) Spawn(f func()) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed {
		return false
	}
	h.Tasks.Go(f)
	return true
}

// Snapshot returns the current links.
func (h *Host) Snapshot() []*Conn {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Collect(maps.Keys(h.conns))
}

// Close prevents new links and tasks.
func (h *Host) Close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.closed = true
	h.Draining.Store(true)
}

// Drain announces the shutdown to peers and waits for in-flight work until ctx is done.
func (h *Host) Drain(ctx context.Context) Drained {
	h.mu.Lock() // excludes addConn, so the snapshots below are complete
	for c := range h.conns {
		c.receiveUntil.Store(time.Now().Add(c.grace()).UnixNano())
	}
	h.Draining.Store(true)
	h.mu.Unlock()
	var mu sync.Mutex
	var sum Drained
	var wg sync.WaitGroup
	start := func(c *Conn) {
		wg.Go(func() {
			d := c.drain(ctx)
			mu.Lock()
			defer mu.Unlock()
			sum.Delivered += d.Delivered
			sum.Outstanding += d.Outstanding
		})
	}
	first := slices.DeleteFunc(h.Snapshot(), (*Conn).Ended)
	for _, c := range first {
		start(c)
	}
	h.Flushing.Wait(ctx)
	for _, c := range h.Snapshot() {
		if c.Link.Info().Dialled && !c.Ended() && !slices.Contains(first, c) {
			start(c)
		}
	}
	wg.Wait()
	h.waiting.Wait(ctx) // for the messages of links that have closed
	sum.Outstanding += uint64(h.waiting.Count()) + uint64(h.Undelivered.Load())
	return sum
}
