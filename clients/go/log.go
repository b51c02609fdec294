package weir

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/weir-agent/weir/ingest/frame"
)

// LogOptions configures a LogWriter. Only Path is required.
type LogOptions struct {
	// Path is the daemon's socket.
	Path string
	// QueueBytes limits the total size of unacked lines; default 8 MiB.
	QueueBytes int
	// Wait is how long Write may block on a full queue; default 100 ms. After one Write times out,
	// later ones drop their lines immediately until space is freed. If negative, Write never
	// blocks.
	Wait time.Duration
}

const (
	logBatchRecords = 512
	logBatchBytes   = 1 << 20
	logPause        = 50 * time.Millisecond // initial retry delay; doubles
	maxLogPause     = 2 * time.Second
)

// LogWriter is an io.Writer for loggers that stores each Write as one record. Write never fails and
// blocks for at most LogOptions.Wait. Lines are resent until acked, so a daemon restart may
// duplicate lines but loses none. Lines that do not fit in the queue are dropped, and a WARN record
// reports how many.
type LogWriter struct {
	opts   LogOptions
	client *Client
	done   chan struct{} // closed when the sender exits
	wake   chan struct{} // capacity 1; signals a new line or Close

	mu         sync.Mutex
	spaceFreed chan struct{} // closed and replaced when lines have left the queue
	queue      [][]byte
	lines      int // lines queued or in flight
	bytes      int // their total size
	full       bool
	closed     bool
	dropped    int // drops not yet reported in a record
	total      int
}

// NewLogWriter returns a writer, which connects on demand. The caller must close it.
func NewLogWriter(opts LogOptions) *LogWriter {
	setDefault(&opts.QueueBytes, 8<<20)
	setDefault(&opts.Wait, 100*time.Millisecond)
	w := &LogWriter{
		opts: opts, client: New(Options{Path: opts.Path}), done: make(chan struct{}),
		wake: make(chan struct{}, 1), spaceFreed: make(chan struct{}),
	}
	go func() {
		defer close(w.done)
		w.send()
	}()
	return w
}

// Write queues a copy of line without its trailing newline. It always succeeds.
func (w *LogWriter) Write(line []byte) (int, error) {
	n := len(line)
	line = bytes.TrimSuffix(line, []byte("\n"))
	if len(line) > 0 && !w.add(line) {
		w.mu.Lock()
		w.dropped++
		w.total++
		w.mu.Unlock()
	}
	return n, nil
}

// add queues a line, waiting for space if necessary. It returns false if the line is dropped.
func (w *LogWriter) add(line []byte) bool {
	if len(line) > frame.MaxPayloadBytes/2 {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	var limit <-chan time.Time
	for !w.closed && w.bytes > 0 && w.bytes+len(line) > w.opts.QueueBytes {
		if w.full || w.opts.Wait < 0 {
			return false
		}
		if limit == nil {
			timer := time.NewTimer(w.opts.Wait)
			defer timer.Stop()
			limit = timer.C
		}
		spaceFreed := w.spaceFreed
		w.mu.Unlock()
		select {
		case <-spaceFreed:
			w.mu.Lock()
		case <-limit:
			w.mu.Lock()
			w.full = true
		}
	}
	if w.closed {
		return false
	}
	w.queue = append(w.queue, bytes.Clone(line))
	w.lines++
	w.bytes += len(line)
	w.signal()
	return true
}

func (w *LogWriter) signal() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// send drains the queue until the writer is closed and the queue is empty, or Close aborts it.
func (w *LogWriter) send() {
	for range w.wake {
		for {
			batch, dropped := w.next()
			if dropped > 0 {
				refused, ok := w.push([][]byte{dropNotice(dropped)})
				if !ok {
					return
				}
				w.release(nil, refused*dropped-dropped)
			}
			if len(batch) == 0 {
				break
			}
			refused, ok := w.push(batch)
			if !ok {
				return
			}
			w.release(batch, refused)
		}
		w.mu.Lock()
		drained := w.closed && len(w.queue) == 0 // a line queued meanwhile has signaled wake
		w.mu.Unlock()
		if drained {
			return
		}
	}
}

// next dequeues a batch. It also returns the number of unreported drops.
func (w *LogWriter) next() (batch [][]byte, dropped int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	n, size := 0, 0
	for n < min(len(w.queue), logBatchRecords) && (n == 0 || size+len(w.queue[n]) <= logBatchBytes) {
		size += len(w.queue[n])
		n++
	}
	batch, w.queue = w.queue[:n:n], w.queue[n:]
	return batch, w.dropped
}

func dropNotice(n int) []byte {
	return fmt.Appendf(nil,
		`{"time":%q,"level":"WARN","msg":"log lines were dropped: weir was not accepting them","dropped":%d}`,
		time.Now().Format(time.RFC3339Nano), n)
}

// push resends a batch until every line is acked or permanently refused, and returns the number
// refused. ok is false if Close aborted it.
func (w *LogWriter) push(batch [][]byte) (refused int, ok bool) {
	for pause := logPause; ; pause = min(2*pause, maxLogPause) {
		acked, err := w.client.PushBatch(w.client.lifetime, Durable, batch)
		if err != nil && StateOf(err) == Refused {
			if len(batch) == 1 {
				return 1, true
			}
			first, ok := w.push(batch[:len(batch)/2])
			if !ok {
				return first, false
			}
			second, ok := w.push(batch[len(batch)/2:])
			return first + second, ok
		}
		if err == nil {
			batch = slices.DeleteFunc(slices.Clone(batch), func([]byte) bool {
				done := acked[0]
				acked = acked[1:]
				return done
			})
		}
		if len(batch) == 0 {
			return 0, true
		}
		timer := time.NewTimer(pause)
		select {
		case <-timer.C:
		case <-w.client.lifetime.Done():
			timer.Stop()
			return 0, false
		}
	}
}

// release frees the queue space of a sent batch and adds dropped, which may be negative, to the
// number of unreported drops.
func (w *LogWriter) release(batch [][]byte, dropped int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.dropped += dropped
	w.total += max(dropped, 0)
	w.lines -= len(batch)
	for _, line := range batch {
		w.bytes -= len(line)
	}
	w.full = false
	close(w.spaceFreed)
	w.spaceFreed = make(chan struct{})
}

// Dropped returns the number of lines dropped so far.
func (w *LogWriter) Dropped() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.total
}

// Close stops accepting lines and sends the queued ones until ctx is done. If lines were lost and
// no record reports them, it returns an error with their number.
func (w *LogWriter) Close(ctx context.Context) error {
	w.mu.Lock()
	w.closed = true
	w.mu.Unlock()
	w.signal()
	select {
	case <-w.done:
	case <-ctx.Done():
	}
	err := w.client.Close() // aborts the push in flight
	<-w.done
	w.mu.Lock()
	defer w.mu.Unlock()
	if lost := w.dropped + w.lines; lost > 0 {
		return fmt.Errorf("weir: %d log lines were dropped", lost)
	}
	return err
}

// LogHandler is a slog.Handler that stores records in weir as JSON.
type LogHandler struct {
	slog.Handler
	*LogWriter
}

// NewLogHandler returns a handler, which the caller must close. format may be nil.
func NewLogHandler(opts LogOptions, format *slog.HandlerOptions) *LogHandler {
	w := NewLogWriter(opts)
	return &LogHandler{slog.NewJSONHandler(w, format), w}
}
