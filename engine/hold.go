package engine

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/weir-agent/weir/engine/account"
	"github.com/weir-agent/weir/engine/datadir"
	"github.com/weir-agent/weir/internal/base/turn"
)

// A sink that keeps an order is held while a DLQ may have earlier records that it cannot get:
//
//	the DLQ of              which                           holds the sink until
//	itself                  needs a missing key             it is read, or wab.Options.ReadTimeout has passed
//	a removed sink          does so, or cannot be opened    likewise
//	a removed sink          cannot be migrated              that succeeds; see migrate.go
//	any, before a backfill  needs a missing key             it is read, or the same timeout
//	any, before a backfill  cannot be copied                that succeeds
//	any, before a backfill  has more than fits at once      the last part is copied; see backfill.go

// hold is why a sink awaits earlier records. The zero value is no hold.
type hold struct {
	reason string
	// sendsLetters lets the sink deliver from its DLQ meanwhile, because those letters precede all that it awaits.
	sendsLetters bool
	// endsByItself says that the sink only has to deliver for the hold to end, so that no operator must act.
	endsByItself bool
}

// anyQueue is the key in Delivery.holds for the holds of this file. No sink has that name.
const anyQueue = ""

// unreadQueues has the DLQs that Open could not read whole, by their sinks. Open owns it, and then retryUnread.
type unreadQueues struct {
	unopened map[string]error
	locked   map[string]lockedQueue
	deadline time.Time
}

// lockedQueue is a DLQ that needs missing keys.
type lockedQueue struct {
	keys           []uint32 // their ids
	mayHideWaiting bool     // otherwise they hide only dead letters
}

// noteMissingKeys finds the missing keys of a DLQ that has just been opened.
func (e *Engine) noteMissingKeys(q Queue) {
	missing := e.opts.WAL.Codec.Missing()
	if len(missing) == 0 {
		return
	}
	uses := datadir.Uses{}
	err := uses.AddDir(e.data, datadir.DeadLetterDir(q.Name), e.opts.WAL.Codec, datadir.Whole)
	keys := uses.IDs()
	if err != nil {
		keys = slices.Sorted(maps.Keys(missing)) // it may need any of them
	}
	if len(keys) > 0 {
		e.unread.locked[q.Name] = lockedQueue{keys: keys, mayHideWaiting: q.Letters.MayHideWaiting()}
	}
}

// retryUnread ends the holds as soon as it can. It calls opened with each DLQ that it has opened.
func (e *Engine) retryUnread(ctx context.Context, own turn.Turn, opened func(Queue)) {
	isHeld := func(d *Delivery) bool { return d.awaits(anyQueue) }
	hasWork := func() bool {
		isInTime := time.Now().Before(e.unread.deadline)
		hasUnread := len(e.unread.unopened)+len(e.unread.locked) > 0
		return isInTime && hasUnread || slices.ContainsFunc(e.Deliveries, isHeld)
	}
	for hasWork() && own.Sleep(ctx, retryInterval) {
		for _, name := range slices.Sorted(maps.Keys(e.unread.unopened)) {
			if q, err := e.openRemovedQueue(name); err == nil {
				delete(e.unread.unopened, name)
				opened(q)
			}
		}
		for _, q := range e.Queues() {
			if e.unlock(ctx, q) {
				delete(e.unread.locked, q.Name)
			}
		}
		e.updateHolds(ctx)
	}
}

// unlock reads a locked DLQ again if all its keys are back. It reports whether its records are now with their sinks.
func (e *Engine) unlock(ctx context.Context, q Queue) bool {
	locked, isLocked := e.unread.locked[q.Name]
	missing := e.opts.WAL.Codec.Missing()
	isMissing := func(id uint32) bool { return !missing[id].IsZero() }
	if !isLocked || slices.ContainsFunc(locked.keys, isMissing) || e.reread(q) != nil {
		return false
	}
	keepsRecords := e.deliveryOf(q.Name) != nil || e.isHeld
	return keepsRecords || e.migrateRemoved(ctx, q) == nil // forward reports a failure
}

// updateHolds applies the table, and makes the backfills that are due.
func (e *Engine) updateHolds(ctx context.Context) {
	for _, d := range e.Deliveries {
		h := hold{reason: e.whyUnread(d)}
		if h.reason == "" {
			h = e.backfill(ctx, d)
		}
		switch {
		case h.reason == "":
			d.release(anyQueue)
		case h.sendsLetters:
			d.holdLog(anyQueue, h)
		default:
			d.hold(anyQueue, h)
		}
	}
}

// whyUnread returns why d must wait for a DLQ that is not read, or "".
func (e *Engine) whyUnread(d *Delivery) string {
	if !account.KeepsOrder(d.State().options) || !time.Now().Before(e.unread.deadline) {
		return ""
	}
	const format = "To keep the order, it first needs the earlier records in the dead-letter queue of sink %s, " +
		"which %s. After wab.read_timeout, weir goes on with later records"
	for _, name := range slices.Sorted(maps.Keys(e.unread.locked)) {
		isRemoved := e.deliveryOf(name) == nil
		mayBeForIt := name == d.Name || isRemoved || d.account.AwaitsBackfill()
		mayHideEarlier := e.unread.locked[name].mayHideWaiting || account.DeadBlocksKey(d.State().options)
		if mayBeForIt && mayHideEarlier {
			return fmt.Sprintf(format, name, "need a missing encryption key. Restore the key")
		}
	}
	if len(e.unread.unopened) == 0 {
		return ""
	}
	name := slices.Min(slices.Collect(maps.Keys(e.unread.unopened)))
	return fmt.Sprintf(format, name, "cannot be read: "+e.unread.unopened[name].Error())
}

func (d *Delivery) hold(sink string, h hold) { d.changePause(func() { d.holds[sink] = h }) }

// holdLog lets the drain deliver from its DLQ. Like release, it replaces a drain that has been paused.
func (d *Delivery) holdLog(sink string, h hold) {
	before := d.holdOf(sink)
	wasPaused := before != hold{} && !before.sendsLetters
	if !wasPaused || d.Restart(nil, nil) == nil { // Run reports a failure
		d.hold(sink, h)
	}
}

// release ends a hold. A running drain would find its new records only after it has sent later ones, so it is replaced.
func (d *Delivery) release(sink string) {
	if d.awaits(sink) && d.Restart(nil, nil) == nil { // Run reports a failure
		d.changePause(func() { delete(d.holds, sink) })
	}
}

// Hold returns why the drain awaits earlier records, or "".
func (d *Delivery) Hold() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	var reasons []string
	for _, h := range d.holds {
		reasons = append(reasons, h.reason)
	}
	if len(reasons) == 0 {
		return ""
	}
	return slices.Min(reasons)
}

// IsStuck reports whether the drain is held for a reason that its own deliveries cannot end.
func (d *Delivery) IsStuck() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, h := range d.holds {
		if !h.endsByItself {
			return true
		}
	}
	return false
}

func (d *Delivery) holdOf(sink string) hold {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.holds[sink]
}

func (d *Delivery) awaits(sink string) bool { return d.holdOf(sink) != hold{} }
