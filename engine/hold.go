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

// The engine holds a sink in two cases:
//
//	the sink                                                    is held until
//	has swapped its name with another                           a start gives it another name
//	keeps an order, and its DLQ needs a missing encryption key  the DLQ is read, or its patience is over

// unlockInterval is how often the engine looks whether a missing key is back.
const unlockInterval = time.Second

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
		e.locked[q.Name] = lockedQueue{keys: keys, mayHideWaiting: q.Letters.MayHideWaiting()}
	}
}

// awaitKeys reads the locked DLQs as soon as their keys are back, and ends the holds.
func (e *Engine) awaitKeys(ctx context.Context, own turn.Turn) {
	for len(e.locked) > 0 && own.Sleep(ctx, unlockInterval) {
		for _, q := range e.Queues() {
			neverOvertakes := slices.ContainsFunc(e.Deliveries, func(d *Delivery) bool {
				return d.Name == q.Name && d.State().options.NeverOvertake
			})
			if e.patience.isOver(e.lockedSince, neverOvertakes) || e.unlock(q) {
				delete(e.locked, q.Name)
			}
		}
		e.updateHolds()
	}
}

// unlock reads a locked DLQ again if all its keys are back, and reports whether it has.
func (e *Engine) unlock(q Queue) bool {
	locked, isLocked := e.locked[q.Name]
	missing := e.opts.WAL.Codec.Missing()
	isMissing := func(id uint32) bool { return !missing[id].IsZero() }
	return isLocked && !slices.ContainsFunc(locked.keys, isMissing) && e.reread(q) == nil
}

// updateHolds applies the table.
func (e *Engine) updateHolds() {
	for _, d := range e.Deliveries {
		reason := e.whyHeld(d)
		// A running drain would find the letters only after it has sent later records, so it is replaced.
		if endsHold := reason == "" && d.Hold() != ""; endsHold && d.Restart(nil, nil) != nil {
			continue // Run reports the failure
		}
		d.changePause(func() { d.hold = reason })
	}
}

func (e *Engine) whyHeld(d *Delivery) string {
	if other := d.plan.HasIdentityOf; other != "" {
		return fmt.Sprintf("It has the destination that sink %s had, so the records that wait under its name are for "+
			"another destination. Give both sinks names that neither has had, or undo the swap, and restart weir", other)
	}
	o := d.State().options
	locked, isLocked := e.locked[d.Name]
	mayHideEarlier := locked.mayHideWaiting || account.DeadBlocksKey(o)
	if isLocked && account.KeepsOrder(o) && mayHideEarlier {
		otherwise := "After wab.read_timeout, weir goes on with later records"
		if o.NeverOvertake {
			otherwise = "To go on without them, run: weir drain skip-unreadable"
		}
		return "To keep the order, it first needs the earlier records in its dead-letter queue, which need a missing " +
			"encryption key. Restore the key. " + otherwise
	}
	return ""
}

// Hold returns why the engine holds the sink and how to proceed, or "".
func (d *Delivery) Hold() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.hold
}
