package drain

import (
	"context"
	"errors"
	"iter"
	"sync"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// letterOrigin is the origin of requeued dead letters. They stay in the store until they are
// delivered, so a crash loses nothing.
type letterOrigin struct {
	dead     *deadletter.Store
	opts     *Options
	finished chan struct{} // capacity 1; signaled when letters leave inFlight

	mu       sync.Mutex
	inFlight map[record.ID]bool // guarded by mu
}

func newLetterOrigin(dead *deadletter.Store, opts *Options) *letterOrigin {
	return &letterOrigin{dead: dead, opts: opts, finished: make(chan struct{}, 1)}
}

func (o *letterOrigin) open() feed {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.inFlight = map[record.ID]bool{}
	return &letterFeed{origin: o}
}

func (o *letterOrigin) confirm(wab.Position, []wab.Position) {}

func (o *letterOrigin) storeCursor() error { return nil }

func (o *letterOrigin) deadLetter(ctx context.Context, letters []deadletter.Letter) error {
	if err := o.dead.Refused(ctx, letters...); err != nil {
		return err
	}
	ids := make([]record.ID, len(letters))
	for i := range letters {
		ids[i] = letters[i].ID
	}
	o.release(ids)
	return nil
}

func (o *letterOrigin) settle(ctx context.Context, records []record.Record) error {
	ids := make([]record.ID, len(records))
	for i := range records {
		ids[i] = records[i].ID
	}
	if err := o.dead.Delivered(ctx, ids...); err != nil {
		return err
	}
	o.release(ids)
	return nil
}

func (o *letterOrigin) needsSettle() bool { return true }

// claim marks a letter as in flight. It returns false if the letter already was.
func (o *letterOrigin) claim(id record.ID) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.inFlight[id] {
		return false
	}
	o.inFlight[id] = true
	return true
}

func (o *letterOrigin) release(ids []record.ID) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, id := range ids {
		delete(o.inFlight, id)
	}
	select {
	case o.finished <- struct{}{}:
	default:
	}
}

// letterFeed makes one pass over the requeued letters after each requeue, skipping those in flight.
type letterFeed struct {
	origin  *letterOrigin
	batches uint64 // number of batches returned
	seen    uint64 // requeue version covered by the last pass
	missed  bool   // the last pass skipped letters

	pull  func() (deadletter.Letter, error, bool) // iterator of the current pass
	stop  func()
	carry *deadletter.Letter // already read, but belongs in the next batch
}

func (f *letterFeed) close() error {
	if f.stop != nil {
		f.stop()
	}
	return nil
}

func (f *letterFeed) next(ctx context.Context) (batch, error) {
	for {
		if f.pull == nil {
			if err := f.startPass(ctx); err != nil {
				return batch{}, err
			}
		}
		b, err := f.cut()
		if len(b.records) > 0 {
			f.batches++
			b.end = wab.Position{Index: f.batches}
			return b, nil
		}
		if err != nil {
			return batch{}, err
		}
	}
}

// startPass waits until more letters are requeued, or until letters that the last pass skipped may
// be available, and then starts a pass.
func (f *letterFeed) startPass(ctx context.Context) error {
	wait, cancel := context.WithCancel(ctx)
	defer cancel()
	if f.missed {
		go func() {
			select {
			case <-f.origin.finished:
				cancel()
			case <-wait.Done():
			}
		}()
	}
	seen, err := f.origin.dead.WaitRequeued(wait, f.seen)
	switch {
	case errors.Is(err, deadletter.ErrClosed):
		return wab.ErrClosed
	case err == nil:
		f.seen = seen
	case ctx.Err() != nil || wait.Err() == nil:
		return err
	}
	f.missed = false
	f.pull, f.stop = iter.Pull2(f.origin.dead.Requeued())
	return nil
}

// cut returns the next batch of the pass; its letters all belong to one shard. It stops at the end
// of the pass or at an unreadable letter, so the batch may be empty. An unreadable letter stays in
// the store.
func (f *letterFeed) cut() (batch, error) {
	var b batch
	size := 0
	for len(b.records) < f.origin.opts.BatchRecords {
		l, err := f.nextLetter()
		if err != nil || l == nil {
			return b, err
		}
		n := len(b.records)
		if n > 0 && (l.Shard != b.shard || size+len(l.Payload) > f.origin.opts.BatchBytes) {
			f.carry = l
			return b, nil
		}
		b.shard = l.Shard
		b.records = append(b.records, l.Record)
		size += len(l.Payload)
	}
	return b, nil
}

// nextLetter returns the next letter that is not in flight, or nil at the end of the pass.
func (f *letterFeed) nextLetter() (*deadletter.Letter, error) {
	if l := f.carry; l != nil {
		f.carry = nil
		return l, nil
	}
	for {
		l, err, ok := f.pull()
		if !ok {
			f.stop()
			f.pull, f.stop = nil, nil
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		if f.origin.claim(l.ID) {
			return &l, nil
		}
		f.missed = true
	}
}
