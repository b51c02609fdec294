package nonblock

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

// maxQueuedLines bounds the memory for lines that are not written yet.
const maxQueuedLines = 4096

// Logger returns a logger whose callers wait only briefly for log. Lines that take longer are queued, and keep their
// order. None is dropped: callers wait once the queue is full. flush waits for the lines so far.
func Logger(log *slog.Logger) (queued *slog.Logger, flush func()) {
	q := &lineQueue{room: make(chan struct{}, maxQueuedLines), last: make(chan struct{})}
	close(q.last)
	return slog.New(handler{log.Handler(), q}), q.flush
}

type lineQueue struct {
	room chan struct{} // has an element for each line

	mu       sync.Mutex
	last     chan struct{} // closed when the newest line is written
	waitTill time.Time     // callers wait for their lines until then
}

// add runs write after the earlier ones.
func (q *lineQueue) add(write func()) {
	q.room <- struct{}{}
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
		<-q.room
		close(written)
	}()
	select {
	case <-written:
	case <-time.After(wait):
	}
}

func (q *lineQueue) flush() {
	q.mu.Lock()
	last := q.last
	q.mu.Unlock()
	<-last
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
