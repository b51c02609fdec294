package drain

import (
	"context"
	"time"

	"github.com/weir-agent/weir/drain/internal/turn"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// batch is a run of records from a feed and the position after them. An empty batch only advances
// the position to end.
type batch struct {
	items
	end wab.Position
	// storeEnd is set if the batch's end depends on timing and must be stored before the batch is
	// sent. Otherwise the batch could get a different end and key after a restart, and the endpoint
	// would not recognize the duplicate.
	storeEnd bool
	// skipped counts the records before end that Options.Sources filtered out.
	skipped uint64
	// earlier counts the records before end that an earlier run has finished.
	earlier int
	// streams has the records by stream, and changes counts the neighbors that differ in it.
	streams []streamItems
	changes int
}

type streamItems struct {
	of    stream
	items items
}

// sortByStream sets b.streams and b.changes.
func (b *batch) sortByStream(to *destination) {
	if !to.hasStreams() {
		only := to.onlyStream()
		b.streams = []streamItems{{only, to.keys.withKeys(b.items, only)}}
		return
	}
	indexes := map[stream][]int{}
	var previous stream
	for i := range b.records {
		of := to.streamOf(&b.records[i])
		if i > 0 && of != previous {
			b.changes++
		}
		if indexes[of] == nil {
			b.streams = append(b.streams, streamItems{of: of})
		}
		indexes[of] = append(indexes[of], i)
		previous = of
	}
	for i, s := range b.streams {
		b.streams[i].items = to.keys.withKeys(b.pick(indexes[s.of]), s.of)
	}
}

// feed produces batches. It is not safe for concurrent use.
type feed interface {
	// next waits for the next batch. Errors other than ctx.Err() and wab.ErrClosed may be
	// temporary.
	next(ctx context.Context) (batch, error)
	// close releases the feed's resources.
	close() error
}

// shardFeed reads a shard, starting at the cursor. Up to the last mark, it reproduces the batches
// of the previous run.
type shardFeed struct {
	number    int
	turn      turn.Turn
	opts      *Options
	lingering *lingering
	reader    *shardReader
	marks     []wab.Position
	finished  tally.Ranges    // finished by an earlier run
	dropped   int             // how many of those reread has dropped since the previous batch
	part      []record.Record // read so far of the batch that ends at marks[0]
	end       wab.Position    // end of the previous batch
	lastLen   int             // number of records in the previous batch
	skipped   uint64          // reader.Others() at the end of the previous batch

	carry *record.Record // already read, but did not fit in the previous batch
}

func (f *shardFeed) close() error { return f.reader.Close() }

func (f *shardFeed) next(ctx context.Context) (batch, error) {
	b, err := f.await(ctx)
	if err == nil {
		b.skipped = f.reader.Others() - f.skipped
		f.skipped += b.skipped
		b.spans = spansOf(b.records, b.end)
		b.earlier, f.dropped = f.dropped+b.len()-b.without(f.finished).len(), 0
	}
	return b, err
}

func (f *shardFeed) await(ctx context.Context) (batch, error) {
	for {
		f.turn.Wait()
		b, err := f.cut(ctx)
		if err != nil || len(b.records) > 0 {
			return b, err
		}
		if f.end.Before(b.end) { // the range held only damage or skipped records
			f.end = b.end
			return b, nil
		}
		if len(f.marks) > 0 {
			continue
		}
		if err := f.reader.Wait(ctx); err != nil {
			return batch{}, err
		}
	}
}

// cut returns the next batch, which is empty if no records are available.
func (f *shardFeed) cut(ctx context.Context) (batch, error) {
	b := batch{items: items{shard: f.number}, end: f.reader.Position()}
	if len(f.marks) > 0 {
		if err := f.reread(); err != nil {
			return b, err // f.part is kept, so the next call completes the same batch
		}
		b.records, b.end = f.part, f.reader.Position()
		f.part, f.marks = nil, f.marks[1:]
		return f.done(b), nil
	}
	size := 0
	// Batches of a backlog are similar in size, so preallocate based on the previous one.
	b.records = make([]record.Record, 0, min(f.lastLen+f.lastLen/4, f.opts.BatchRecords))
	if f.carry != nil {
		b.records, size = append(b.records, *f.carry), len(f.carry.Payload)
		f.carry = nil
	}
	err := f.fill(&b, &size)
	if len(b.records) == 0 {
		return b, err
	}
	if !f.hasSpace(&b, size) {
		return f.done(b), nil
	}
	if err != nil || f.opts.Linger == 0 { // the next batch will hit the error again
		b.storeEnd = true
		return f.done(b), nil
	}
	return f.linger(ctx, b, size)
}

// reread reads up to the next mark into f.part. It drops finished records as it goes, because there
// may be any number of them.
func (f *shardFeed) reread() error {
	for {
		more, err := f.reader.Next(nil, f.opts.BatchRecords, f.opts.BatchBytes, f.marks[0])
		read := items{records: more, spans: spansOf(more, f.reader.Position())}
		kept := read.without(f.finished)
		f.part, f.dropped = append(f.part, kept.records...), f.dropped+read.len()-kept.len()
		if err != nil || len(more) == 0 {
			return err
		}
	}
}

// done records b as the previous batch and returns it.
func (f *shardFeed) done(b batch) batch {
	if len(b.records) > 0 {
		f.end, f.lastLen = b.end, len(b.records)
	}
	return b
}

// hasSpace reports whether b can hold more records.
func (f *shardFeed) hasSpace(b *batch, size int) bool {
	return f.carry == nil && len(b.records) < f.opts.BatchRecords && size < f.opts.BatchBytes
}

// fill reads committed records into b until it is full. A record that does not fit is kept for the
// next batch, so the contents of a full batch do not depend on timing.
func (f *shardFeed) fill(b *batch, size *int) error {
	for f.hasSpace(b, *size) {
		had, from := len(b.records), f.reader.Position()
		var err error
		b.records, err = f.reader.Next(b.records, f.opts.BatchRecords-had, f.opts.BatchBytes-*size, wab.Position{})
		for i := had; i < len(b.records); i++ {
			*size += len(b.records[i].Payload)
		}
		if n := len(b.records); had > 0 && n > had && *size > f.opts.BatchBytes {
			// Next returns at least one record, even if it exceeds the limit. Keep it for the next
			// batch.
			last := b.records[n-1]
			*size -= len(last.Payload)
			f.carry = &last
			b.records, b.end = b.records[:n-1], from
			return err
		}
		b.end = f.reader.Position()
		if err != nil || len(b.records) == had {
			return err
		}
	}
	return nil
}

// linger waits for more records until b is full or Options.Linger has passed since its first record
// was appended. Later records do not extend the wait.
func (f *shardFeed) linger(ctx context.Context, b batch, size int) (batch, error) {
	age := min(max(time.Since(b.records[0].Appended), 0), f.opts.Linger)
	due, cancel := context.WithTimeout(ctx, f.opts.Linger-age)
	defer cancel()
	defer f.lingering.onEnd(b.records[0].Appended, cancel)()
	for due.Err() == nil && f.hasSpace(&b, size) {
		nextPoll := time.Now().Add(min(f.opts.Linger/lingerPolls, maxPollInterval))
		err := f.reader.Wait(due)
		f.turn.Wait()
		if err != nil {
			break
		}
		if early := time.Until(nextPoll); early > 0 {
			sleep(due, early)
			f.turn.Wait()
		}
		if err := f.fill(&b, &size); err != nil {
			break // the next batch will hit the error again
		}
	}
	b.storeEnd = f.hasSpace(&b, size)
	return f.done(b), ctx.Err()
}

const (
	// lingerPolls is how many times a lingering batch polls for new records. Each poll costs one
	// read.
	lingerPolls = 8
	// maxPollInterval caps the time between polls.
	maxPollInterval = 25 * time.Millisecond
)

// sleep waits until d has passed or ctx is done.
func sleep(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}
