package weir

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/weir-agent/weir/ingest/frame"
)

// ProducerOptions configures a Producer. Only Path is required.
type ProducerOptions struct {
	// Path is the daemon's socket.
	Path string
	// Durability applies to all records; default Durable.
	Durability Durability
	// BatchRecords and BatchBytes limit a batch; defaults 512 records (maximum 2048) and 256 KiB. A
	// record larger than BatchBytes is sent alone. If BatchRecords is 1, records are sent as plain
	// pushes.
	BatchRecords int
	BatchBytes   int
	// Linger is how long the first record of a batch waits for others; default 5 ms.
	Linger time.Duration
	// InFlight is the maximum number of batches awaiting a reply; default 4.
	InFlight int
	// Queue is the number of batches, queued or in flight, at which Send blocks; default 16, at
	// least InFlight.
	Queue int
	// Timeout bounds connecting, writing a batch, and waiting for its reply; default 30 s.
	Timeout time.Duration
	// MinBackoff and MaxBackoff bound the reconnect delay, which doubles after each failure;
	// defaults 50 ms and 5 s. Jitter shortens each delay by up to half.
	MinBackoff time.Duration
	MaxBackoff time.Duration
	// Jitter returns a number in [0, 1); default math/rand/v2.
	Jitter func() float64
}

func (o ProducerOptions) withDefaults() ProducerOptions {
	setDefault(&o.Durability, Durable)
	setDefault(&o.BatchRecords, 512)
	setDefault(&o.BatchBytes, 256<<10)
	setDefault(&o.Linger, 5*time.Millisecond)
	setDefault(&o.InFlight, 4)
	setDefault(&o.Queue, 16)
	setDefault(&o.Timeout, defaultTimeout)
	setDefault(&o.MinBackoff, 50*time.Millisecond)
	setDefault(&o.MaxBackoff, 5*time.Second)
	o.BatchRecords = min(max(o.BatchRecords, 1), frame.MaxBatchRecords)
	o.BatchBytes = min(max(o.BatchBytes, 1), frame.MaxPayloadBytes/2)
	o.InFlight = max(o.InFlight, 1)
	o.Queue = max(o.Queue, o.InFlight)
	if o.Jitter == nil {
		o.Jitter = rand.Float64
	}
	return o
}

func setDefault[T comparable](v *T, def T) {
	var zero T
	if *v == zero {
		*v = def
	}
}

// Producer sends records in batches, keeps several batches in flight, and reconnects with
// exponential backoff. It is safe for concurrent use. Records are sent in the order of the Send
// calls, except that a batch that has to be split is resent later.
//
// Every record accepted by Send gets exactly one Outcome. After a connection error, the records in
// flight are Unknown and the caller must resend them. Unsent records stay queued for the next
// connection.
type Producer struct {
	opts     ProducerOptions
	slots    chan struct{} // one token per batch, from its first record until its outcome
	wake     chan struct{} // wakes the sender
	lifetime context.Context
	abort    context.CancelFunc // aborts all work
	done     chan struct{}      // closed when the sender exits

	mu         sync.Mutex
	current    *batch   // the batch being filled
	queue      []*batch // sealed batches
	single     bool     // the daemon does not support batches
	batchLimit int      // records per batch; lowered when the daemon refuses a batch
	closed     bool
	open       int           // batches holding a slot
	idle       chan struct{} // set by Flush; closed when open reaches zero
}

// batch is a sequence of records that are sent together.
type batch struct {
	flat   []byte // concatenated payloads
	ends   []int  // end offset of each payload in flat
	report []func(Outcome)
	// parts counts the unsettled parts of the original batch. It is shared by all parts and guarded
	// by Producer.mu. The last part to settle releases the slot.
	parts *int
}

func (b *batch) len() int { return len(b.ends) }

// payload returns record i.
func (b *batch) payload(i int) []byte {
	from := 0
	if i > 0 {
		from = b.ends[i-1]
	}
	return b.flat[from:b.ends[i]]
}

// part returns records [from, to) as a separate batch.
func (b *batch) part(from, to int) *batch {
	p := &batch{parts: b.parts}
	for i := from; i < to; i++ {
		p.add(b.payload(i), b.report[i])
	}
	return p
}

func (b *batch) add(payload []byte, report func(Outcome)) {
	b.flat = append(b.flat, payload...)
	b.ends = append(b.ends, len(b.flat))
	b.report = append(b.report, report)
}

// NewProducer returns a producer, which connects on demand. The caller must close it.
func NewProducer(opts ProducerOptions) *Producer {
	opts = opts.withDefaults()
	p := &Producer{
		opts:       opts,
		slots:      make(chan struct{}, opts.Queue),
		wake:       make(chan struct{}, 1),
		done:       make(chan struct{}),
		batchLimit: opts.BatchRecords,
	}
	p.lifetime, p.abort = context.WithCancel(context.Background())
	go func() {
		defer close(p.done)
		p.run()
	}()
	return p
}

// Send queues a copy of payload, a record of 1 byte to 16 MiB minus 7 bytes. If the queue is full,
// it blocks until there is space or ctx is done.
//
// If Send returns nil, report is called exactly once, from one of the producer's goroutines and in
// order within a batch. It must not block on the producer. If Send returns an error, report is
// never called.
func (p *Producer) Send(ctx context.Context, payload []byte, report func(Outcome)) error {
	if err := checkBatch([][]byte{payload}); err != nil {
		return err
	}
	slot := false
	for {
		taken, err := p.tryAdd(payload, report, &slot)
		if err != nil || taken {
			if slot {
				<-p.slots
			}
			return err
		}
		select {
		case p.slots <- struct{}{}:
			slot = true
		case <-ctx.Done():
			return fmt.Errorf("weir: wait for queue space: %w", ctx.Err())
		case <-p.lifetime.Done():
			return ErrClosed
		}
	}
}

// tryAdd adds a record to the current batch. Starting a new batch consumes the caller's slot and
// clears *slot; without a slot, tryAdd returns false.
func (p *Producer) tryAdd(payload []byte, report func(Outcome), slot *bool) (bool, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return false, ErrClosed
	}
	if b := p.current; b != nil && len(b.flat)+len(payload) > p.opts.BatchBytes {
		p.sealLocked()
	}
	if p.current == nil {
		if !*slot {
			return false, nil
		}
		*slot = false
		b := &batch{parts: new(1)}
		p.current = b
		p.open++
		time.AfterFunc(p.opts.Linger, func() { p.lingerExpired(b) })
	}
	p.current.add(payload, report)
	if p.current.len() >= p.batchLimit || len(p.current.flat) >= p.opts.BatchBytes {
		p.sealLocked()
	}
	return true, nil
}

// lingerExpired seals b if it is still being filled.
func (p *Producer) lingerExpired(b *batch) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.current == b {
		p.sealLocked()
	}
}

// sealLocked moves the current batch to the queue.
func (p *Producer) sealLocked() {
	if p.current == nil {
		return
	}
	p.queue = append(p.queue, p.current)
	p.current = nil
	p.signal()
}

func (p *Producer) signal() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// Flush sends the current batch without lingering, and waits until every record has an outcome or
// ctx is done. That includes records sent while it waits.
func (p *Producer) Flush(ctx context.Context) error {
	p.mu.Lock()
	p.sealLocked()
	if p.open == 0 {
		p.mu.Unlock()
		return nil
	}
	if p.idle == nil {
		p.idle = make(chan struct{})
	}
	idle := p.idle
	p.mu.Unlock()
	select {
	case <-idle:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("weir: flush: %w", ctx.Err())
	}
}

// Close stops accepting records, flushes, and closes the connection. If ctx is done first, the
// remaining records are reported as Unknown and Close returns the context's error. All callbacks
// have run when it returns. It may be called more than once.
func (p *Producer) Close(ctx context.Context) error {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	err := p.Flush(ctx)
	p.abort()
	<-p.done
	return err
}

// settled is called after b's outcomes are reported. It releases the slot if b was the last part.
func (p *Producer) settled(b *batch) {
	p.mu.Lock()
	*b.parts--
	last := *b.parts == 0
	if last {
		p.open--
	}
	if p.open == 0 && p.idle != nil {
		close(p.idle)
		p.idle = nil
	}
	p.mu.Unlock()
	if last {
		<-p.slots // never blocks: b holds a token
	}
}

// requeue puts a batch, or the parts it was split into, at the front of the queue.
func (p *Producer) requeue(parts ...*batch) {
	p.mu.Lock()
	*parts[0].parts += len(parts) - 1
	p.queue = append(parts, p.queue...)
	p.mu.Unlock()
	p.signal()
}

// reportAll reports the same outcome for every record of b.
func (p *Producer) reportAll(b *batch, o Outcome) {
	for _, report := range b.report {
		report(o)
	}
	p.settled(b)
}
