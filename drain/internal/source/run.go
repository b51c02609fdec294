package source

import (
	"context"
	"errors"
	"sync"

	"github.com/weir-agent/weir/internal/base/beat"
	"github.com/weir-agent/weir/wab"
)

// Consumer takes what a Batcher reads. Its functions are called on the Batcher's goroutines, one at a time.
type Consumer struct {
	// Batch may block until it has room.
	Batch func(Batch)
	// Failed reports a read that will be retried.
	Failed func(error)
	// Panicked reports a panic, and returns the error for Run.
	Panicked func(value any) error
}

// A batch of this size takes long enough to read and hash that it could delay an ack.
const (
	heavyRecords = 256
	heavyBytes   = 64 << 10
)

func isHeavy(b *Batch) bool {
	return uint64(b.Len())+b.Skipped >= heavyRecords || b.Size().Bytes >= heavyBytes
}

func isLight(b *Batch) bool { return !isHeavy(b) }

// Run reads batches until ctx is done, and then returns nil. It returns an error if the log is closed, or after a
// panic. It needs its own goroutine, and may be called only once.
//
// In weir's own process, heavy batches are read with low priority, on a thread that exits with that goroutine. Light
// batches are read by an ordinary goroutine, because waking the thread would cost more than reading them.
func (r *Batcher) Run(ctx context.Context, to Consumer) (err error) {
	defer r.reader.Close() // read-only
	defer r.turn.Wait()
	if !r.config.OwnsProcess {
		return r.readWhile(ctx, to, func(*Batch) bool { return true })
	}
	lockBatcherThread()
	for err == nil && ctx.Err() == nil {
		if err = r.readWhile(ctx, to, isHeavy); err != nil {
			break
		}
		var ordinary sync.WaitGroup
		ordinary.Go(func() { err = r.readWhile(ctx, to, isLight) })
		ordinary.Wait()
	}
	return err
}

// readWhile reads batches up to and including the first that does not match.
func (r *Batcher) readWhile(ctx context.Context, to Consumer, matches func(*Batch) bool) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = to.Panicked(v)
		}
	}()
	for {
		b, err := r.next(ctx)
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, wab.ErrClosed):
			return err
		case err != nil:
			to.Failed(err)
			beat.Sleep(ctx, RetryDelay)
			continue
		}
		matched := matches(&b)
		to.Batch(b)
		if !matched {
			return nil
		}
	}
}
