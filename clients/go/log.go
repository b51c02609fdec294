package weir

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"math"
	"os"
	"sync"
	"time"

	"github.com/weir-agent/weir/ingest/frame"
)

// LogOptions configures a LogWriter. The zero value works.
type LogOptions struct {
	// Path is the daemon's socket; the default is that of Options.Path.
	Path string
	// QueueBytes limits the total size of unacked lines; default 8 MiB.
	QueueBytes int
	// Wait is how long Write may block; default 100 ms. After one Write times out while the daemon is
	// down, later ones do not block until it has caught up. If negative, Write never blocks.
	Wait time.Duration
	// AckLevel, if not nil, is the level from which a LogHandler waits for the ack of a record, for
	// at most AckTimeout; default 5 s.
	AckLevel   slog.Leveler
	AckTimeout time.Duration
}

// LogWriter is an io.Writer for loggers that stores each Write as one record, once. Write never
// fails and blocks for at most LogOptions.Wait.
//
// Go runs no code when a process exits, so Write hands its line to the daemon's socket before it
// returns. If it cannot, it queues the line and warns on standard error. Lines that do not fit in
// the queue are dropped, and a WARN record reports how many.
type LogWriter struct {
	opts     LogOptions
	producer *Producer
	stderr   io.Writer

	mu      sync.Mutex
	settled chan struct{} // if not nil, closed when the next line gets its outcome
	sent    int           // lines given to the producer
	done    int           // those with an outcome
	bytes   int           // size of the others
	behind  bool          // a line could not be handed over in time, and the queue has not emptied since
	full    bool          // a Write has timed out, and no space was freed since
	closed  bool
	dropped int // drops not yet reported in a record
	total   int
}

// NewLogWriter returns a writer, which connects on demand. The caller must close it.
func NewLogWriter(opts LogOptions) *LogWriter {
	setDefault(&opts.QueueBytes, 8<<20)
	setDefault(&opts.Wait, 100*time.Millisecond)
	setDefault(&opts.AckTimeout, 5*time.Second)
	return &LogWriter{opts: opts, stderr: os.Stderr, producer: newProducer(ProducerOptions{
		Path: opts.Path, Resend: -1, MaxBackoff: 2 * time.Second, InFlight: 4096, Queue: math.MaxInt32,
	}, false)}
}

// Write sends a copy of line without its trailing newline. It always succeeds.
func (w *LogWriter) Write(line []byte) (int, error) {
	n := len(line)
	if line = bytes.TrimSuffix(line, []byte("\n")); len(line) == 0 {
		return n, nil
	}
	limit := time.NewTimer(w.opts.Wait)
	defer limit.Stop()
	w.mu.Lock()
	defer w.mu.Unlock()
	for !w.closed && !w.full && !w.fitsLocked(len(line)) {
		w.full = w.opts.Wait < 0 || !w.awaitLocked(w.nextOutcomeLocked(), limit.C)
	}
	if w.closed || len(line) > frame.MaxPayloadBytes/2 {
		w.dropLocked("the line is over 8 MiB, or the writer is closed")
		return n, nil
	}
	if !w.fitsLocked(len(line)) {
		// A daemon that is only slow costs each Write its wait, but not its line.
		if w.opts.Wait < 0 || w.producer.troubled() != nil || w.bytes+len(line) > 2*w.opts.QueueBytes+1<<20 {
			w.dropLocked("the queue is full, and its lines are lost if the process ends first")
			return n, nil
		}
		w.full = false
		limit.Reset(0) // it has expired, and must end the next wait too
	}
	w.sendLocked(line, 0)
	written := w.producer.hurry()
	if w.behind || w.opts.Wait < 0 && w.producer.troubled() == nil {
		return n, nil
	}
	late := written != nil && !w.awaitLocked(written, limit.C)
	if err := w.producer.troubled(); (late || err != nil) && !w.behind && w.done < w.sent {
		w.behind = true
		if err == nil {
			err = fmt.Errorf("the daemon took more than %v", w.opts.Wait)
		}
		fmt.Fprintf(w.stderr, "weir: log lines wait in memory, and are lost if the process ends first: %v\n", err)
	}
	return n, nil
}

func (w *LogWriter) fitsLocked(n int) bool { return w.bytes == 0 || w.bytes+n <= w.opts.QueueBytes }

func (w *LogWriter) nextOutcomeLocked() <-chan struct{} {
	if w.settled == nil {
		w.settled = make(chan struct{})
	}
	return w.settled
}

// awaitLocked releases mu until event or limit, and reports whether the event came.
func (w *LogWriter) awaitLocked(event <-chan struct{}, limit <-chan time.Time) bool {
	w.mu.Unlock()
	defer w.mu.Lock()
	select {
	case <-event:
		return true
	case <-limit:
		return false
	}
}

// dropLocked counts a line as dropped. It warns at the first drop that no record reports.
func (w *LogWriter) dropLocked(why any) {
	if w.dropped == 0 {
		fmt.Fprintf(w.stderr, "weir: dropping log lines: %v\n", why)
	}
	w.dropped++
	w.total++
}

// sendLocked sends a line, or the notice of a number of drops.
func (w *LogWriter) sendLocked(line []byte, drops int) {
	size := len(line)
	outcome := func(o Outcome) {
		switch w.done, w.bytes, w.full = w.done+1, w.bytes-size, false; {
		case o.State == Acked:
			w.noticeLocked()
		case drops > 0:
			w.dropped += drops
		case o.State == Refused:
			w.dropLocked(o.Err)
		default: // Close has given up, and reports it
			w.dropped++
		}
		w.behind = w.behind && w.done < w.sent
		if w.settled != nil {
			close(w.settled)
			w.settled = nil
		}
	}
	w.sent, w.bytes = w.sent+1, w.bytes+size
	err := w.producer.Send(context.Background(), line, func(o Outcome) { // its queue has no limit
		w.mu.Lock()
		defer w.mu.Unlock()
		outcome(o)
	})
	if err != nil {
		outcome(Outcome{Unknown, err})
	}
}

// noticeLocked sends a record with the number of drops that none reports yet.
func (w *LogWriter) noticeLocked() {
	if n := w.dropped; n > 0 {
		w.dropped = 0
		w.sendLocked(fmt.Appendf(nil,
			`{"time":%q,"level":"WARN","msg":"log lines were dropped: weir was not accepting them","dropped":%d}`,
			time.Now().Format(time.RFC3339Nano), n), n)
	}
}

// Flush waits until the lines written so far are stored or dropped, or until ctx is done.
func (w *LogWriter) Flush(ctx context.Context) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.producer.hurry()
	for sent := w.sent; w.done < sent; {
		next := w.nextOutcomeLocked()
		w.mu.Unlock()
		select {
		case <-next:
		case <-ctx.Done():
		}
		if w.mu.Lock(); ctx.Err() != nil && w.done < sent {
			return fmt.Errorf("weir: flush the log: %w", ctx.Err())
		}
	}
	return nil
}

// Dropped returns the number of lines dropped so far.
func (w *LogWriter) Dropped() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.total
}

// Close stops accepting lines and sends the queued ones until ctx is done. If lines were lost and
// no record reports them, it returns an error with their number, and writes it to standard error.
func (w *LogWriter) Close(ctx context.Context) error {
	w.mu.Lock()
	w.closed = true
	w.noticeLocked()
	w.mu.Unlock()
	_ = w.producer.Flush(ctx) // while the producer still takes notices
	_ = w.producer.Close(ctx) // whatever it gives up is counted
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.dropped == 0 {
		return nil
	}
	err := fmt.Errorf("weir: %d log lines were dropped", w.dropped)
	fmt.Fprintln(w.stderr, err)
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
	if opts.AckLevel != nil {
		return &LogHandler{ackHandler{slog.NewJSONHandler(w, format), w}, w}
	}
	return &LogHandler{slog.NewJSONHandler(w, format), w}
}

// ackHandler waits for the acks of records from LogOptions.AckLevel on.
type ackHandler struct {
	slog.Handler
	w *LogWriter
}

func (h ackHandler) Handle(ctx context.Context, r slog.Record) error {
	if err := h.Handler.Handle(ctx, r); err != nil || r.Level < h.w.opts.AckLevel.Level() {
		return err
	}
	limit, cancel := context.WithTimeout(context.Background(), h.w.opts.AckTimeout) // ctx may be canceled
	defer cancel()
	return h.w.Flush(limit)
}

func (h ackHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return ackHandler{h.Handler.WithAttrs(attrs), h.w}
}

func (h ackHandler) WithGroup(name string) slog.Handler {
	return ackHandler{h.Handler.WithGroup(name), h.w}
}
