package nonblock

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

// maxQueuedLines bounds the memory for lines that are not written yet.
const maxQueuedLines = 4096

// Logger returns a logger whose callers wait only briefly for log. Lines that take longer are queued, and keep their
// order. None is dropped: callers wait once the queue is full. flush waits for the lines so far.
func Logger(log *slog.Logger) (queued *slog.Logger, flush func()) {
	q := newLineQueue()
	return slog.New(handler{log.Handler(), q}), func() { <-q.allWritten() }
}

// flushWait is how long the flush of a LossyLogger waits.
const flushWait = time.Second

// LossyLogger is like Logger, for a program whose peers can cause any number of lines. Once the queue is full, it drops
// lines, and later logs how many. flush gives up after a second.
func LossyLogger(log *slog.Logger) (queued *slog.Logger, flush func()) {
	q := newLineQueue()
	q.reportDrops = func(n uint64) { log.Warn("the log output was blocked, so lines were dropped", "lines", n) }
	return slog.New(handler{log.Handler(), q}), func() {
		select {
		case <-q.allWritten():
		case <-time.After(flushWait):
		}
	}
}

func newLineQueue() *lineQueue {
	q := &lineQueue{room: make(chan struct{}, maxQueuedLines), last: make(chan struct{})}
	close(q.last)
	return q
}

type lineQueue struct {
	reportDrops func(n uint64) // nil if no line may be dropped
	dropped     atomic.Uint64

	room chan struct{} // has an element for each line

	mu       sync.Mutex
	last     chan struct{} // closed when the newest line is written
	waitTill time.Time     // callers wait for their lines until then
}

// add runs write after the earlier ones.
func (q *lineQueue) add(write func()) {
	if !q.takeRoom() {
		q.dropped.Add(1)
		return
	}
	written := make(chan struct{})
	q.mu.Lock()
	previous := q.last
	q.last = written
	select {
	case <-previous: // the queue was empty
		q.waitTill = time.Now().Add(logWait)
	default:
	}
	wait := time.Until(q.waitTill)
	q.mu.Unlock()

	go func() {
		<-previous
		write()
		if n := q.dropped.Swap(0); n > 0 {
			q.reportDrops(n)
		}
		<-q.room
		close(written)
	}()
	select {
	case <-written:
	case <-time.After(wait):
	}
}

func (q *lineQueue) takeRoom() bool {
	if q.reportDrops == nil {
		q.room <- struct{}{}
		return true
	}
	select {
	case q.room <- struct{}{}:
		return true
	default:
		return false
	}
}

// allWritten is closed once the lines so far are written.
func (q *lineQueue) allWritten() <-chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.last
}

type handler struct {
	slog.Handler
	queue *lineQueue
}

func (h handler) Handle(ctx context.Context, r slog.Record) error {
	line := r.Clone()
	h.queue.add(func() { _ = h.Handler.Handle(ctx, line) }) // slog.Logger ignores this error too
	return nil
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.Handler.WithAttrs(attrs), h.queue}
}

func (h handler) WithGroup(name string) slog.Handler {
	return handler{h.Handler.WithGroup(name), h.queue}
}
