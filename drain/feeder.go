package drain

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/weir-agent/weir/wab"
)

// readRetryDelay is the delay after a failed read.
const readRetryDelay = time.Second

// A batch of this size takes long enough to read and hash that it could delay an ack.
const (
	heavyRecords = 256
	heavyBytes   = 64 << 10
)

func (b *batch) heavy() bool {
	return uint64(b.len())+b.skipped >= heavyRecords || b.size().Bytes >= heavyBytes
}

func (b *batch) light() bool { return !b.heavy() }

// runFeed sends batches to the loop. It runs in its own goroutine.
//
// Heavy batches are read on a thread with low priority. Light batches are read by an ordinary goroutine,
// because waking that thread would cost more than reading them.
func (s *session) runFeed(ctx context.Context, f feed) {
	defer f.close() // read-only
	lockFeedThread()
	for s.feedWhile(ctx, f, (*batch).heavy) {
		var ordinary sync.WaitGroup
		more := false
		ordinary.Go(func() { more = s.feedWhile(ctx, f, (*batch).light) })
		ordinary.Wait()
		if !more {
			return
		}
	}
}

// feedWhile sends batches up to and including the first that does not match. It returns false if the feed
// has ended.
func (s *session) feedWhile(ctx context.Context, f feed, matches func(*batch) bool) (more bool) {
	defer func() {
		if v := recover(); v != nil {
			err := s.worker.panicked(false, v)
			s.post(func() { s.err = err })
		}
	}()
	for ctx.Err() == nil {
		b, err := f.next(ctx)
		switch {
		case ctx.Err() != nil:
			return false
		case errors.Is(err, wab.ErrClosed):
			s.post(func() { s.err = err })
			return false
		case err != nil:
			s.worker.meter.recordError(err.Error(), err.Error(), time.Now())
			sleep(ctx, readRetryDelay)
			continue
		}
		b.sortByStream(s.drain.to)
		matched := matches(&b)
		select {
		case s.batches <- func() { s.admit(b) }:
		case <-ctx.Done():
		}
		if !matched {
			return true
		}
	}
	return false
}
