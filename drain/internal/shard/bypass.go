package shard

import (
	"cmp"
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/drain/internal/lane"
	"github.com/weir-agent/weir/drain/internal/retry"
	"github.com/weir-agent/weir/drain/internal/send"
	"github.com/weir-agent/weir/drain/internal/source"
	"github.com/weir-agent/weir/wab"
)

const (
	// A lane that is passed stays in the window for spillAfter, or for spillCrowdedAfter if the room is needed.
	// The lanes of one outage do not all recover at the same instant.
	spillAfter        = 30 * time.Second
	spillCrowdedAfter = 2 * time.Second
	// bypassInterval is how often a shard with records that cannot be sent looks for something to do about them.
	bypassInterval = time.Second
)

// bypass keeps stalled lanes out of the way of the others. Other lanes go past a stalled one, but its records would
// soon fill the window, and keep the cursor from freeing the log. So they are spilled: they move to the dead-letter
// store as parked records, and are delivered from there.
//
// Only records that a working lane has passed are spilled. An outage of the whole endpoint leaves the backlog in the
// log.
type bypass struct {
	pending *pending
	writer  *letterWriter
	sender  *send.Sender
	retries *retry.Queue

	noWayPast bool // stalled lanes fill the window, and no other has passed them
}

func (b *bypass) step(now time.Time) time.Time {
	b.noWayPast = false
	if !b.sender.Router.HasStreams() {
		return time.Time{}
	}
	highestAcked, anyStalled := b.markStalled(now)
	if !anyStalled {
		return time.Time{}
	}
	passed := slices.DeleteFunc(b.pending.outbox.inStage(ready), func(p *subBatch) bool {
		return !p.lane.Stall().Active() || p.overflowed || highestAcked.Before(p.Extent().To)
	})
	switch {
	case !b.pending.usage().crowded():
		b.spill(passed, spillAfter, now)
	case len(passed) > 0:
		b.spill(passed, spillCrowdedAfter, now)
	default:
		b.noWayPast = true
	}
	return now.Add(bypassInterval)
}

// needsAnotherStream reports whether only a record from beyond the window could show that the endpoint works.
func (b *bypass) needsAnotherStream() bool { return b.noWayPast }

// markStalled updates the stall of each lane. It returns how far the other lanes have come, and whether the outbox has
// stalled records.
func (b *bypass) markStalled(now time.Time) (highestAcked wab.Position, anyStalled bool) {
	for _, l := range b.pending.lanes.All() {
		stalled := b.sender.Pacer.Throttled(l.ID().Stream, now) || l.BackingOff() || b.pending.followsSpilled(l)
		l.Stall().Set(stalled)
		if !stalled {
			highestAcked = source.Later(highestAcked, l.HighestAcked())
		} else if b.pending.outbox.hasLane(l) {
			anyStalled = true
		}
	}
	return highestAcked, anyStalled
}

// spill spills the sub-batches of the lanes that have been passed for that long.
func (b *bypass) spill(passed []*subBatch, after time.Duration, now time.Time) {
	if len(passed) == 0 || b.pending.outbox.hasStage(storing) || !b.retries.Loaded() {
		return
	}
	room := b.writer.roomFor(deadletter.Blocked, now)
	for _, p := range passed {
		l := p.lane
		passedFor := l.Stall().NotePassed(now)
		earlierInFlight := l.Rule().Sequential() && l.InFlight()
		if passedFor < after || earlierInFlight || l.ProbePhase() == lane.ProbeUnderWay {
			continue
		}
		if b.pending.block(p, p.Len()) { // only the first records of a key may move to the store
			return
		}
		room -= int64(p.Size().Bytes + p.Len()*deadletter.LetterOverhead)
		if room < 0 {
			return
		}
		l.CancelProbe()
		if b.pending.expire(p, now) {
			return // what is left of it must not be passed by later sub-batches
		}
		l.Stall().NoteSpilled(now)
		failure := l.LastFailure()
		reason := "waits so that other tenants and signals can pass: " +
			cmp.Or(failure.Reason, "earlier records are parked")
		b.pending.outbox.replace(p, p.toBlocked(reason, failure.Status, now))
	}
}
