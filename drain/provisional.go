package drain

import (
	"context"
	"sync"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/wab/record"
)

// provisionalLetters tracks dead letters that may be the endpoint's fault, because there was no
// other record to compare them with. It requeues them when the endpoint accepts another record,
// periodically until then, and when the drain stops. The operator therefore does not have to
// requeue them after repairing or replacing the endpoint.
type provisionalLetters struct {
	dead      *deadletter.Store
	firstWait time.Duration // delay before the first retry; doubles up to maxProvisionalWait
	wake      chan struct{} // capacity 1; signaled when a record is accepted while letters wait

	mu       sync.Mutex
	letters  map[record.ID]*provisionalLetter // guarded by mu
	waiting  int                              // letters not being retried; guarded by mu
	accepted map[int]time.Time                // last success by shard; guarded by mu
}

// provisionalLetter is the state of one tracked letter.
type provisionalLetter struct {
	rejectedAt time.Time // when it was first dead-lettered
	retrying   bool
}

// maxProvisionalWait caps the time between retries.
const maxProvisionalWait = time.Hour

func newProvisionalLetters(dead *deadletter.Store, first time.Duration) *provisionalLetters {
	return &provisionalLetters{
		dead: dead, firstWait: first, wake: make(chan struct{}, 1),
		letters: map[record.ID]*provisionalLetter{}, accepted: map[int]time.Time{},
	}
}

// add tracks letters that were just stored provisionally; requeued is true if they come from the
// requeue worker. A letter is final, and not tracked, if it failed both before and after another
// record was accepted, or if pl was not the one that requeued it.
func (pl *provisionalLetters) add(letters []deadletter.Letter, requeued bool) {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	for i := range letters {
		id := letters[i].ID
		d := pl.letters[id]
		switch {
		case d == nil && requeued:
			continue
		case d == nil:
			pl.letters[id] = &provisionalLetter{rejectedAt: letters[i].Died}
		case pl.accepted[letters[i].Shard].After(d.rejectedAt):
			delete(pl.letters, id)
			continue
		default:
			d.retrying = false
		}
		pl.waiting++
	}
}

// remove stops tracking letters that were delivered.
func (pl *provisionalLetters) remove(records []record.Record) {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	for i := range records {
		delete(pl.letters, records[i].ID)
	}
}

// accept records that the endpoint accepted a record from shard.
func (pl *provisionalLetters) accept(shard int, now time.Time) {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	pl.accepted[shard] = now
	if pl.waiting > 0 {
		select {
		case pl.wake <- struct{}{}:
		default:
		}
	}
}

// acceptedSince reports whether the endpoint accepted a record from shard after t.
func (pl *provisionalLetters) acceptedSince(shard int, t time.Time) bool {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	return pl.accepted[shard].After(t)
}

// run requeues the letters until ctx is done.
func (pl *provisionalLetters) run(ctx context.Context) {
	wait := pl.firstWait
	t := time.NewTimer(wait)
	defer t.Stop()
	for {
		select {
		case <-pl.wake:
			wait = pl.firstWait
		case <-t.C:
			wait = min(2*wait, maxProvisionalWait)
		case <-ctx.Done():
			return
		}
		t.Reset(wait)
		pl.requeue(ctx)
	}
}

// stop requeues the remaining letters for the next run. It waits at most limit, in case the disk
// hangs.
func (pl *provisionalLetters) stop(limit time.Duration) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		pl.requeue(context.Background())
	}()
	t := time.NewTimer(limit)
	defer t.Stop()
	select {
	case <-done:
	case <-t.C:
	}
}

func (pl *provisionalLetters) requeue(ctx context.Context) {
	pl.mu.Lock()
	var ids []record.ID
	for id, d := range pl.letters {
		if !d.retrying {
			d.retrying = true
			ids = append(ids, id)
		}
	}
	pl.waiting = 0
	pl.mu.Unlock()
	if len(ids) == 0 {
		return
	}
	// Errors are harmless. ErrNotFound means a letter was dropped in the meantime. A failing store
	// leaves the letters unchanged, and the next Add reports the failure.
	_, _ = pl.dead.Requeue(ctx, ids...)
}
