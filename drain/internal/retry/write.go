package retry

import (
	"context"
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/wab/record"
)

// write stores the changes. Each of its steps is safe to repeat.
func (d *disk) write() {
	c, store := d.changes, d.store                 // later changes are only appended
	ctx := context.WithoutCancel(d.loop.Context()) // a call that a stop cuts off may have delivered some letters
	d.job(func() error {
		if err := store.Refused(ctx, c.refused...); err != nil {
			return err
		}
		if err := d.removeDelivered(ctx, c.delivered); err != nil {
			return err
		}
		kept := slices.DeleteFunc(slices.Clone(c.toRequeue), func(id record.ID) bool { return !store.Has(id) })
		_, err := store.Requeue(ctx, kept...)
		return err
	}, func(err error, now time.Time) {
		if err != nil {
			d.failures++
			d.writeAt = now.Add(d.sender.Waits.After(d.failures))
			return
		}
		d.failures = 0
		d.written(c, now)
	})
}

// written counts the changes c, which are on disk, and lets go of the letters that no longer wait.
func (d *disk) written(c letterChanges, now time.Time) {
	all := d.changes
	d.changes = letterChanges{
		delivered: append([]record.Record(nil), all.delivered[len(c.delivered):]...),
		refused:   append([]deadletter.Letter(nil), all.refused[len(c.refused):]...),
		givenUp:   append([]deadletter.Letter(nil), all.givenUp[len(c.givenUp):]...),
		toRequeue: all.toRequeue[len(c.toRequeue):],
	}
	for i := range c.delivered {
		d.keys.leave(deadletter.RefOf(c.delivered[i].ID), ready)
	}
	d.reporter.Delivered(c.delivered, now)

	dead := slices.DeleteFunc(c.refused, func(l deadletter.Letter) bool { return l.Parked })
	for i := range dead {
		d.keys.leave(deadletter.RefOf(dead[i].ID), final)
	}
	d.reporter.DeadLettered(dead)
	for i := range c.givenUp {
		d.index.doubt.Final(c.givenUp[i].ID, c.givenUp[i].Died)
	}
}

// removeDelivered takes accepted letters out of the store, through the shards' tally.
func (d *disk) removeDelivered(ctx context.Context, letters []record.Record) error {
	ids := make([]record.ID, len(letters))
	for i := range letters {
		ids[i] = letters[i].ID
	}
	return d.shards.Redelivered(letters, func() error { return d.store.Delivered(ctx, ids...) })
}

// startJob starts a write or a scan if one is due. It returns when to call it again, or the zero time.
func (d *disk) startJob(now time.Time) time.Time {
	d.changes.toRequeue = append(d.changes.toRequeue, d.index.doubt.ToRequeue(now)...)
	switch {
	case d.busy:
	case !d.changes.empty() && d.writeAt.After(now):
		return d.writeAt
	case !d.changes.empty():
		d.write()
	case d.scanAt.IsZero() || d.loop.Stopping():
	case d.scanAt.After(now):
		return d.scanAt
	case d.scanNotBefore.After(now):
		return d.scanNotBefore
	default:
		d.scan(now)
	}
	return time.Time{}
}
