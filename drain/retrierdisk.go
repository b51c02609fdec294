package drain

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/drain/internal/turn"
	"github.com/weir-agent/weir/wab/record"
)

// retrierDisk is the retrier's work on the dead-letter store. One job runs at a time, so each sees what the
// one before has written.
type retrierDisk struct {
	busy          bool
	scanAt        time.Time // when to look for waiting letters; zero if there is no reason
	scanNotBefore time.Time
	changes       letterChanges
	failures      int // of writes, in a row
	writeAt       time.Time
}

// letterChanges is what has yet to be written.
type letterChanges struct {
	delivered []record.Record
	refused   []deadletter.Letter
	judged    []deadletter.Letter // those of refused that the schedule has made final
	reprieved []record.ID
}

func (c *letterChanges) empty() bool { return len(c.delivered)+len(c.refused)+len(c.reprieved) == 0 }

// keepsUp reports whether the results of more calls could be stored.
func (d *retrierDisk) keepsUp() bool { return d.failures == 0 }

// diskState returns the state that follows from the work on the store alone.
func (r *retrier) diskState(now time.Time) State {
	d := &r.disk
	scanIsDue := !d.scanAt.IsZero() && !d.scanAt.After(now)
	switch {
	case d.failures > 0:
		return Retrying
	case !d.changes.empty():
		return Delivering
	case d.busy || scanIsDue:
		// The schedule may not know all of these letters yet.
		if store := r.drain.dead.Stats(); store.Requeued+store.Parked > 0 {
			return Delivering
		}
	}
	return Idle
}

// cached returns the letters of the leading entries that have been read, and that nobody has dropped since.
func (r *retrier) cached(l *parkedLane, entries []*entry) (letters []*deadletter.Letter) {
	for _, e := range entries {
		letter := l.cache[e.Key]
		if letter == nil || !r.drain.dead.Has(letter.ID) {
			break
		}
		letters = append(letters, letter)
	}
	return letters
}

// watchRequeues asks for a scan after each requeue. It runs in its own goroutine.
func (r *retrier) watchRequeues(turn turn.Turn) {
	var version uint64
	for {
		var err error
		turn.Wait()
		version, err = r.drain.dead.WaitRequeued(r.sinkCtx, version)
		turn.Wait()
		if err != nil {
			r.post(func() { r.closed = errors.Is(err, deadletter.ErrClosed) })
			return
		}
		r.post(func() { r.disk.scanAt = time.Now() })
	}
}

// job runs work in the background, and then done. It reports an error of work.
func (r *retrier) job(work func() error, done func(err error, now time.Time)) {
	r.disk.busy = true
	r.background(work, func(err error) {
		now := time.Now()
		r.disk.busy = false
		if err != nil {
			r.worker.meter.recordError(err.Error(), err.Error(), now)
		}
		done(err, now)
	})
}

// startJob starts a write or a scan if one is due. It returns when to call it again, or the zero time.
func (r *retrier) startJob(now time.Time) time.Time {
	d := &r.disk
	d.changes.reprieved = append(d.changes.reprieved, r.parking.doubt.ToRequeue(now)...)
	switch {
	case d.busy:
	case !d.changes.empty() && d.writeAt.After(now):
		return d.writeAt
	case !d.changes.empty():
		r.write()
	case d.scanAt.IsZero() || r.stopping.Load():
	case d.scanAt.After(now):
		return d.scanAt
	case d.scanNotBefore.After(now):
		return d.scanNotBefore
	default:
		r.scan(now)
	}
	return time.Time{}
}

// write stores the changes. Each of its steps is safe to repeat.
func (r *retrier) write() {
	c, store := r.disk.changes, r.drain.dead // later changes are only appended
	ctx := context.WithoutCancel(r.sinkCtx)  // a call that a stop cuts off may have delivered some letters
	r.job(func() error {
		if err := store.Refused(ctx, c.refused...); err != nil {
			return err
		}
		if err := r.drain.removeDelivered(ctx, c.delivered); err != nil {
			return err
		}
		kept := slices.DeleteFunc(slices.Clone(c.reprieved), func(id record.ID) bool { return !store.Has(id) })
		_, err := store.Requeue(ctx, kept...)
		return err
	}, func(err error, now time.Time) {
		if err != nil {
			r.disk.failures++
			r.disk.writeAt = now.Add(r.opts.waits().After(r.disk.failures))
			return
		}
		r.disk.failures = 0
		r.written(c, now)
	})
}

// removeDelivered takes accepted letters out of the store, through the tally if there is one.
func (d *Drain) removeDelivered(ctx context.Context, letters []record.Record) error {
	ids := make([]record.ID, len(letters))
	for i := range letters {
		ids[i] = letters[i].ID
	}
	remove := func() error { return d.dead.Delivered(ctx, ids...) }
	if len(letters) > 0 && len(d.shards) > 0 {
		return d.shards[0].origin.shard.Redelivered(letters, remove)
	}
	return remove()
}

// written counts the changes c, which are on disk, and lets go of the letters that no longer wait.
func (r *retrier) written(c letterChanges, now time.Time) {
	all := r.disk.changes
	r.disk.changes = letterChanges{
		delivered: append([]record.Record(nil), all.delivered[len(c.delivered):]...),
		refused:   append([]deadletter.Letter(nil), all.refused[len(c.refused):]...),
		judged:    append([]deadletter.Letter(nil), all.judged[len(c.judged):]...),
		reprieved: all.reprieved[len(c.reprieved):],
	}
	for i := range c.delivered {
		r.leave(deadletter.RefOf(c.delivered[i].ID), lineReady)
	}
	r.worker.meter.delivered(c.delivered, now)

	final := slices.DeleteFunc(c.refused, func(l deadletter.Letter) bool { return l.Parked })
	for i := range final {
		r.leave(deadletter.RefOf(final[i].ID), lineFinal)
	}
	r.worker.countLetters(final)
	for i := range c.judged {
		r.parking.doubt.Final(c.judged[i].ID, c.judged[i].Died)
	}
}

// cacheBytes returns the limit for the cache of one lane.
func (r *retrier) cacheBytes() int { return min(r.opts.BatchBytes, windowBytes/len(r.parking.lanes)) }

// readDue reads the next letters of l into the cache, unless another job is running.
func (r *retrier) readDue(l *parkedLane, now time.Time) {
	if r.disk.busy {
		return
	}
	l.cache = nil // so that none of these is sent meanwhile
	share := r.cacheBytes()
	entries := r.dueInTurn(l, r.opts.BatchRecords, now)
	refs := make([]deadletter.Ref, len(entries))
	for i, e := range entries {
		refs[i] = e.Key
	}
	for _, next := range r.followers(l, entries, r.opts.BatchRecords-len(entries)) {
		refs = append(refs, next.Value.ref)
	}
	var letters []*deadletter.Letter
	r.job(func() (err error) {
		letters, err = r.drain.dead.ReadWaiting(refs, share)
		return err
	}, func(err error, now time.Time) {
		l.cache = map[deadletter.Ref]*deadletter.Letter{}
		for i, letter := range letters {
			if letter != nil {
				l.cache[refs[i]] = letter
				continue
			}
			if isFollower := i >= len(entries); isFollower {
				continue
			}
			if err != nil {
				r.leave(refs[i], lineUnreadable)
			} else {
				r.leave(refs[i], lineFinal) // or dropped
			}
			r.drain.wakeShards()
			r.scanLater(now)
		}
		if err != nil {
			l.restUntil = now.Add(readRetryDelay)
		}
	})
}
