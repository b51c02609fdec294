// Package spool is a durable queue inside a Go program. Push returns once a record is on disk, and the queue delivers
// it to a sink in the background, through outages and restarts.
//
//	q, err := spool.Open("data", sinks.Func(send), spool.Options{})
//	err = q.Push(ctx, payload)
//	err = q.Close()
//
// Delivery is at least once: a crash can repeat a record, with the same id. Damage, dead letters, panics in the sink
// and failing delivery are logged.
//
// The directory has the layout of the weir daemon's, so weir's commands can inspect it, and the daemon can take it
// over and hand it back. The package is for Linux and macOS. On Windows it is experimental, and for FreeBSD it is only
// compiled. docs/guides/embedding.md has whole programs.
package spool

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/delivery/deliverylog"
	"github.com/weir-agent/weir/internal/delivery/host"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/vfs"
)

var (
	// ErrFull is wrapped by the error of Push if Options.MaxBytes is reached, or the disk is nearly full. Push works
	// again once there is space.
	ErrFull = errors.New("spool: the queue is full")
	// ErrClosed is returned after Close.
	ErrClosed = errors.New("spool: the queue is closed")
	// ErrUndelivered is wrapped by the error of Wait if no record waits any more, but some are dead letters or lost.
	ErrUndelivered = errors.New("spool: not every record was delivered")
	// ErrLocked is wrapped by the error of Open while another queue or a daemon has the directory open. Open works
	// once that has closed it, or its process has ended.
	ErrLocked = vfs.ErrLocked
)

// Options configures a Queue. Zero fields get their defaults, which are the daemon's.
type Options struct {
	// MaxBytes limits the files of the records that wait, at least 1 MiB; default 10 GiB, or 80% of the available disk
	// space if that is less. Dead letters and parked records may take up to 1 GiB more. If it is set, one call of Push
	// may store a third of it at most.
	MaxBytes int64
	// OrderKey names a field of JSON records, like "{.customer}". Records with the same value are delivered in the
	// order of their pushes, one at a time. A failing record blocks its key until it is delivered or dead. Records
	// without the field keep no order, and the first of them is logged.
	OrderKey string
	// Concurrency limits the calls to the sink that run at a time. The queue uses fewer while more do not help. The
	// default is 16 for a sinks.Func. Any other sink has its own limit, which Concurrency can only lower. With 1,
	// records are delivered in order as long as none fails.
	Concurrency int
	// Logger gets the log output; default slog.Default. Repeated lines are left out.
	Logger *slog.Logger
	// Timeout sets the deadline of each call's context. Without it, the context of a sinks.Func has no deadline, and is
	// canceled after 1 minute. If the function returns later, its result still counts. Until then the call counts
	// toward Concurrency, its key waits, and its record is not called again. Only a record without a key is called
	// again, after ten times Timeout, unless Concurrency is 1.
	//
	// With Concurrency 1, a record during whose calls the process keeps ending blocks the others. If Timeout is set, it
	// counts as failing after five such calls, and they pass it.
	//
	// For any other sink, Timeout is drain.Options.SinkTimeout.
	Timeout time.Duration
}

const (
	// minBytes leaves room for several segments.
	minBytes = 1 << 20
	// pushesPerQueue is how many of the largest pushes fit into Options.MaxBytes. A delivered push keeps its space until
	// the next has begun a new segment, so an empty queue could refuse one of half that size for ever.
	pushesPerQueue = 3
	// maxConcurrency is far beyond any use, and keeps the drain's sums from overflowing.
	maxConcurrency = 1 << 16
	// longestTimeout replaces a longer Options.Timeout, whose multiples would overflow.
	longestTimeout = 10 * 365 * 24 * time.Hour
)

func (o Options) check() error {
	switch {
	case o.MaxBytes != 0 && o.MaxBytes < minBytes:
		return fmt.Errorf("Options.MaxBytes is %d; it must be at least %d, or 0 for the default", o.MaxBytes, minBytes)
	case o.Concurrency < 0 || o.Concurrency > maxConcurrency:
		return fmt.Errorf("Options.Concurrency is %d; it must be 0 to %d", o.Concurrency, maxConcurrency)
	case o.Timeout != 0 && o.Timeout < time.Millisecond:
		return fmt.Errorf("Options.Timeout is %v; it must be at least 1ms, or 0 for the default", o.Timeout)
	}
	return drain.Options{OrderKey: o.OrderKey}.Check()
}

// Queue is an open directory and its delivery. It is safe for concurrent use.
type Queue struct {
	log      *slog.Logger
	storage  *storage
	delivery *delivery
	writer   *writer
	pushing  atomic.Int64 // the calls of Push that are under way
	maxBytes int64        // Options.MaxBytes

	closed        chan struct{} // closed once no more records are delivered
	closing       atomic.Bool
	released      chan struct{} // closed once the directory is, and the next two fields are set
	closeErr      error
	canceledCalls int
	changing      sync.Mutex // held while dead letters change, and while the storage is closed
}

// Open opens or creates the directory, and starts to deliver its records to sink. Only one queue or daemon can have a
// directory open at a time; see ErrLocked. The queue owns sink, and closes it in Close or if Open fails. It may call
// sink before Open has returned.
func Open(dir string, sink sinks.Sink, o Options) (*Queue, error) {
	if f, isFunc := sink.(sinks.Func); sink == nil || isFunc && f == nil {
		return nil, fmt.Errorf("spool: open %s: the sink is nil; pass sinks.Func(f) or another sink", dir)
	}
	q, err := open(dir, sink, o)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("spool: open %s: %w", dir, err), sink.Close())
	}
	return q, nil
}

func open(dir string, sink sinks.Sink, o Options) (*Queue, error) {
	if err := cmp.Or(o.check(), host.CheckSink(sink)); err != nil {
		return nil, err
	}
	o.Timeout = min(o.Timeout, longestTimeout)
	logs := loggers{unlimited: cmp.Or(o.Logger, slog.Default()).With("spool", dir)}
	logs.log = deliverylog.Limited(logs.unlimited)
	disk := &storage{loggers: logs}
	d := &delivery{disk: disk}
	if err := disk.open(dir, o.MaxBytes, d.describe(sink, o)); err != nil {
		return nil, errors.Join(err, disk.close())
	}
	d.start()
	w := &writer{shard: disk.engine.Writable()[0]}
	return &Queue{
		log: logs.log, storage: disk, delivery: d, writer: w, maxBytes: o.MaxBytes,
		closed: make(chan struct{}), released: make(chan struct{}),
	}, nil
}

// Push stores records in the given order, and returns nil once all of them are on stable storage. Each has 1 byte to
// 16 MiB. Push does not keep the slices. Concurrent calls share a sync, as do the records of one call.
//
// If the queue is full, Push fails at once with ErrFull. If ctx ends first or the disk fails, some of the records may
// still be stored and delivered, so pushing them again can make duplicates.
func (q *Queue) Push(ctx context.Context, payloads ...[]byte) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if len(payloads) == 0 {
		return nil
	}
	if err := q.checkSize(payloads); err != nil {
		return err
	}
	q.pushing.Add(1)
	err := q.writer.append(ctx, payloads)
	if q.pushing.Add(-1) == 0 {
		q.delivery.pushesEnded()
	}
	if err == nil || errors.Is(err, ctx.Err()) {
		return err
	}
	return pushError(err)
}

// pushError translates an error of the WAL. wab.ErrNoSpace alone is not ErrFull, because any failure to create a
// segment matches it.
func pushError(err error) error {
	switch {
	case errors.Is(err, wab.ErrClosed):
		return ErrClosed
	case errors.Is(err, wab.ErrFull), deadletter.IsNoSpace(err):
		return fmt.Errorf("%w: %w", ErrFull, err)
	}
	return fmt.Errorf("spool: push: %w", err)
}

// checkSize refuses a push that may never fit. Its error is not ErrFull, on which callers try again.
func (q *Queue) checkSize(payloads [][]byte) error {
	if q.maxBytes == 0 {
		return nil
	}
	var size int64
	for _, payload := range payloads {
		size += segment.RecordBytesFrom(0, len(payload))
	}
	if most := q.maxBytes / pushesPerQueue; size > most {
		return fmt.Errorf("spool: push: the records need %d bytes, but one call may store only %d, a third of "+
			"Options.MaxBytes; push less at a time, or raise that limit", size, most)
	}
	return nil
}

// Stats counts the records of a directory. The counts continue across restarts.
type Stats struct {
	// Waiting counts the records that are still to be delivered, including those that are being retried. A file that
	// cannot be read yet keeps it above 0.
	Waiting int64
	// Delivered counts the records that the sink has accepted, each once.
	Delivered int64
	// Dead counts the dead letters. They stay until Requeue or Drop.
	Dead int64
	// Lost counts the stored records that can never be delivered, as after damage to the disk. Damage that hides the
	// number of its records counts as one. Only the daemon resets Lost, with weir acknowledge.
	Lost int64
}

// Stats returns the present counts. It does no I/O.
func (q *Queue) Stats() Stats { return q.storage.stats() }
