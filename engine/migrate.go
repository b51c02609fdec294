package engine

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/engine/account"
	"github.com/weir-agent/weir/internal/base/turn"
	"github.com/weir-agent/weir/wab/record"
)

// The DLQ records of a sink that was removed, or that no longer takes their source, migrate to other sinks. Package
// account says which go where.

// retryInterval is the pause before a migration is tried again.
const retryInterval = time.Second

func keepsNothing(record.Source) bool { return false }

// successors returns a Successor for each delivery.
func (e *Engine) successors() (all []*account.Successor) {
	for _, d := range e.Deliveries {
		all = append(all, d.successor())
	}
	return all
}

func (d *Delivery) successor() *account.Successor {
	successor := d.account.Successor(d.State().options)
	successor.GotSpilled = d.noteFound
	return successor
}

// Rewinds returns a function that names the sinks from which a requeued letter of a removed sink is kept, because they
// keep an order and have had its record. The function is not safe for concurrent use.
func (e *Engine) Rewinds() func(*deadletter.Letter) []string {
	successors := e.successors()
	return func(letter *deadletter.Letter) (sinks []string) {
		for i, successor := range successors {
			if successor.WouldRewind(letter) {
				sinks = append(sinks, e.Deliveries[i].Name)
			}
		}
		return sinks
	}
}

// migrateRerouted moves the records that wait for a sink that no longer takes their source. A record that cannot be
// moved is delivered to the sink that has it.
func (e *Engine) migrateRerouted() {
	for _, d := range e.Deliveries {
		if d.spec.Sources.All() || !d.hasOthersLetters() {
			continue
		}
		n, err := account.Migrate(context.Background(), d.Letters, d.spec.Sources.Has, e.successors())
		if n > 0 {
			d.Log.Info("gave parked and requeued records to the sinks that take their source", "letters", n)
		}
		if err != nil {
			d.Log.Warn("cannot reroute parked and requeued records; they stay with this sink", "error", err)
		}
	}
}

// hasOthersLetters takes one read of the DLQ, where a migration takes two. Most starts need no more.
func (d *Delivery) hasOthersLetters() bool {
	for letter, err := range d.Letters.List() {
		if err == nil && !d.spec.Sources.Has(letter.Source) {
			return true
		}
	}
	return false
}

// openRemoved opens the DLQs of the sinks that are gone, and migrates their records.
func (e *Engine) openRemoved(names []string) {
	for _, name := range names {
		if _, err := e.openRemovedQueue(name); err != nil {
			e.opts.Unlimited.Warn("cannot read the dead letters of a removed sink", "sink", name, "error", err)
			e.unread.unopened[name] = err
			e.unmigrated = err
		}
	}
}

// Unmigrated returns why Open has left records in the DLQ of a removed sink, or nil. Call it before Run.
func (e *Engine) Unmigrated() error { return e.unmigrated }

// openRemovedQueue fails only if it cannot open the DLQ.
func (e *Engine) openRemovedQueue(name string) (Queue, error) {
	from, err := e.openQueue(name)
	if err != nil {
		return from, err
	}
	e.mu.Lock()
	e.removed = append(e.removed, RemovedQueue{from})
	e.mu.Unlock()
	queue := account.OfRemoved(from.Letters).Queue()
	if queue.Records == 0 || e.isHeld {
		return from, nil
	}
	e.opts.Unlimited.Warn("a removed sink has dead letters; those that are parked or requeued go to the sinks "+
		"that take their source", "sink", name, "letters", queue.Records, "final", queue.Final,
		"command", "weir deadletter list --sink-name "+name)
	if err := e.migrateRemoved(context.Background(), from); err != nil {
		e.unmigrated = err
		e.holdSuccessors(from, err)
	}
	return from, nil
}

func (e *Engine) migrateRemoved(ctx context.Context, from Queue) error {
	e.migrating.Lock()
	defer e.migrating.Unlock()
	n, err := account.Migrate(ctx, from.Letters, keepsNothing, e.successors())
	if n > 0 {
		e.opts.Log.Info("gave the letters of a removed sink to the sinks that take their source", "sink", from.Name,
			"letters", n)
	}
	return err
}

// holdSuccessors holds the sinks that keep an order and have yet to get records of a removed sink.
func (e *Engine) holdSuccessors(from Queue, cause error) {
	successors := e.successors()
	awaits := make([]bool, len(successors))
	for t, err := range account.Transfers(from.Letters.List(), keepsNothing, successors) {
		for i := range awaits {
			mayBeForAny := err != nil && !account.IsDamage(err)
			awaits[i] = awaits[i] || mayBeForAny || slices.Contains(t.To, i)
		}
	}
	reason := fmt.Sprintf("To keep the order, it first needs the earlier records of the removed sink %s, which cannot "+
		"be moved: %v. weir retries every second. Free some space, or check the disk", from.Name, cause)
	for i, d := range e.Deliveries {
		if awaits[i] && account.KeepsOrder(d.State().options) {
			d.hold(from.Name, hold{reason: reason})
		}
	}
}

// forward completes the migration from a removed sink if that has failed, and then migrates its records as they are
// requeued or unlocked, until ctx is done.
func (e *Engine) forward(ctx context.Context, own turn.Turn, from Queue) {
	isAwaited := func(d *Delivery) bool { return d.awaits(from.Name) }
	hasWork := func() bool { return account.OfRemoved(from.Letters).HasWork() }
	for version := uint64(0); ctx.Err() == nil; {
		var err error
		if slices.ContainsFunc(e.Deliveries, isAwaited) || hasWork() {
			err = e.migrateRemoved(ctx, from)
		}
		if err == nil {
			for _, d := range e.Deliveries {
				d.release(from.Name)
			}
		} else if ctx.Err() == nil {
			e.opts.Log.Warn("cannot hand over the letters of a removed sink; retrying", "sink", from.Name, "error", err)
		}
		if err != nil || hasWork() { // records were requeued meanwhile, or cannot be read at present
			own.Sleep(ctx, retryInterval)
			continue
		}
		version, err = turn.Settled(own, func() (uint64, error) { return from.Letters.WaitRequeued(ctx, version) })
		if err != nil {
			return
		}
	}
}
