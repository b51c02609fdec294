package drain

import (
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/internal/lane"
	"github.com/weir-agent/weir/drain/internal/retry"
	"github.com/weir-agent/weir/drain/internal/send"
	"github.com/weir-agent/weir/drain/internal/wait"
	"github.com/weir-agent/weir/drain/internal/window"
	"github.com/weir-agent/weir/internal/order"
)

// dispatcher chooses the next call of each lane. It has no state of its own.
type dispatcher struct {
	pending     *pending
	attempts    *attempts
	loop        *send.Loop
	plan        *order.Plan
	retries     *retry.Queue
	isOnlyShard bool
}

// step sends the ready sub-batches, oldest first, as far as the pace allows. It returns the time of the next attempt.
func (d *dispatcher) step(now time.Time) (next time.Time) {
	outbox := d.pending.outbox
	var waiting []*lane.Lane
	for i := 0; i < len(outbox.all); {
		p := outbox.all[i]
		if p.stage != ready || slices.Contains(waiting, p.lane) {
			i++
			continue
		}
		// A success changes the sub-batches from i on, so the one at i is looked at again.
		if again, ok := d.sendNext(i, now); !ok {
			waiting = append(waiting, p.lane)
			next = wait.Earliest(next, again)
		}
	}
	return next
}

// sendNext takes the next step for the lane whose oldest ready sub-batch has the index i. If the lane has to wait, it
// returns false and when to try again.
func (d *dispatcher) sendNext(i int, now time.Time) (again time.Time, ok bool) {
	outbox := d.pending.outbox
	oldest := outbox.all[i]
	l := oldest.lane
	if oldest.batch.Unsaved() || d.waitsForEarlier(oldest) {
		return time.Time{}, false
	}
	if again, ok := l.Ask(now); !ok {
		return again, false
	}
	p := d.whoseTurn(oldest, outbox.all[i+1:])
	if d.pending.expire(p, now) {
		return time.Time{}, true
	}
	limit := l.CallSize(p.history)
	p = d.pending.coalesce(p, limit)
	n := p.Fitting(limit)
	if d.pending.block(p, n) {
		return time.Time{}, true
	}
	if d.tooFarAhead(p) {
		return time.Time{}, false
	}
	kind, changesAt := l.CallKind(d.isOnlyShard, now)
	permit, again := d.loop.Permit(l.ID(), kind, p.Slice(0, n).Size(), now)
	if permit == nil {
		return wait.Earliest(again, changesAt), false
	}
	if n < p.Len() {
		head, tail := p.split(n)
		outbox.replace(p, head, tail)
		p = head
	}
	d.attempts.start(p, permit, d.attempts.finish)
	return time.Time{}, true
}

// waitsForEarlier reports whether p would overtake a record that it must not.
func (d *dispatcher) waitsForEarlier(p *subBatch) bool {
	l := p.lane
	switch {
	case l.Rule().Keyed() && !d.retries.Loaded():
		return true
	case l.Rule().Strict():
		return p != d.pending.outbox.all[0]
	case l.Rule().Sequential():
		return l.InFlight() || d.pending.followsSpilled(l)
	}
	return l.InFlight() && d.plan.ReceiverNeedsOrder()
}

// whoseTurn returns the sub-batch to send: a lane's oldest ready one, unless it is suspect and has just had a turn.
func (d *dispatcher) whoseTurn(oldest *subBatch, later []*subBatch) *subBatch {
	if !oldest.history.Suspect || !oldest.lane.SuspectsYield() {
		return oldest
	}
	for _, p := range later {
		if p.lane == oldest.lane && p.fresh() && !p.batch.Unsaved() && !d.tooFarAhead(p) {
			return p
		}
	}
	return oldest
}

// tooFarAhead reports whether p must wait because of window.MaxHoles.
func (d *dispatcher) tooFarAhead(p *subBatch) bool {
	return p.lane.Rule().Keyed() && d.pending.tracker.HolesBefore(p.Start()) >= window.MaxHoles
}
