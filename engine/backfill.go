package engine

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/engine/account"
)

// A backfill copies letters, so unlike a migration it takes new space. It obeys the limits of a spill, and half of the
// sink's limit on its backlog. If that is too little, it proceeds in parts:
//
//	what remains to be copied                the sink delivers   and next
//	fits                                     everything          nothing: the backfill is complete
//	does not fit                             only from its DLQ   it gets a part whenever half of its room is free
//	does not fit, and the backlog is large   everything          nothing: the backfill is given up
//
// The sink's backlog in the WAL grows while it delivers only from its DLQ. Giving up keeps that from making weir refuse
// a push or drop a record. It loses nothing, because the other sinks still have those letters. They are only late
// here, if this sink inherits them one day.

// smallPart is what a sink without waiting letters may take beyond the room for a spill, so that a few parked records
// do not hold it for as long as the disk is too full for a spill.
const smallPart = 1 << 20

// backfill gives d earlier records of the sources that it has gained. It returns how d must wait for the rest.
func (e *Engine) backfill(ctx context.Context, d *Delivery) hold {
	if d.spec.Held || !d.account.AwaitsBackfill() {
		return hold{}
	}
	isInParts := d.holdOf(anyQueue).sendsLetters
	if isInParts && d.isNearLimit() {
		return d.giveUpBackfill()
	}
	room := e.roomToCopy(d)
	if isInParts && room < d.waitingLetters().Charged {
		return d.holdOf(anyQueue)
	}
	if isInParts { // a running drain could send a letter before an earlier one of the same part is stored
		d.hold(anyQueue, hold{reason: d.holdOf(anyQueue).reason, endsByItself: true})
	}

	origins, isComplete := e.originsFor(d)
	e.migrating.Lock()
	n, isDone, err := d.successor().Backfill(ctx, origins, isComplete, room)
	e.migrating.Unlock()
	if n > 0 {
		d.Log.Info("copied the earlier records that other sinks have spilled or parked, to keep the order", "records", n)
	}
	const needs = "To keep the order, it first needs the earlier records that other sinks have spilled or parked"
	switch {
	case err != nil:
		return hold{reason: fmt.Sprintf("%s, which cannot be copied: %v. weir retries every second. Free some space, "+
			"or check the disk", needs, err)}
	case isDone:
		if d.plan.MayBeRenamed { // after a crash, it would look like an added sink that still lacks its copies
			_ = d.account.Store() // the WAL reports the failure
		}
		return hold{}
	case d.isNearLimit():
		return d.giveUpBackfill()
	}
	const inParts = needs + ". They do not fit at once, so it gets and delivers them in parts, and then goes on by " +
		"itself. If they do not advance, check its endpoint, the free space and drain.deadletter_max_bytes"
	return hold{reason: inParts, sendsLetters: true, endsByItself: true}
}

// originsFor returns the DLQs from which d is backfilled, and whether those are all that others have.
func (e *Engine) originsFor(d *Delivery) (origins []account.Origin, isComplete bool) {
	isComplete = len(e.unread.unopened) == 0
	for _, q := range e.Removed() {
		origins = append(origins, account.Origin{Letters: q.Letters, IsRemoved: true})
	}
	for _, other := range e.Deliveries {
		if slices.Contains(d.plan.CopiesFrom, other.Name) {
			origins = append(origins, account.Origin{Letters: other.Letters, Options: other.State().options})
		} else if other != d {
			isComplete = false
		}
	}
	return origins, isComplete
}

// roomToCopy returns how many bytes of letters d may get now.
func (e *Engine) roomToCopy(d *Delivery) int64 {
	store := d.Letters.Stats()
	forSpill := min(store.Room(deadletter.Spilled), e.RoomOnDisk(deadletter.Spilled))
	forBlocked := min(store.Room(deadletter.Blocked), e.RoomOnDisk(deadletter.Blocked))
	limit, backlog := d.backlogLimit(), d.Undelivered().LimitBytes()
	room := min(forSpill, limit/2-backlog)
	if d.waitingLetters().Letters == 0 {
		room = max(room, min(smallPart, forBlocked, limit/16))
	}
	return room
}

func (d *Delivery) waitingLetters() deadletter.Amount {
	return d.Letters.Stats().Of(deadletter.Requeued, deadletter.Failed, deadletter.Blocked, deadletter.Spilled)
}

// backlogLimit returns the largest number if the sink has no limit.
func (d *Delivery) backlogLimit() int64 {
	if d.spec.BacklogLimit == nil || d.spec.BacklogLimit() == 0 {
		return math.MaxInt64
	}
	return d.spec.BacklogLimit()
}

// isNearLimit reports whether the backlog has used two thirds of a limit that refuses pushes or drops records.
func (d *Delivery) isNearLimit() bool {
	otherLimit := d.State().options.NearLimit
	isNearOther := otherLimit != nil && otherLimit() != ""
	return isNearOther || d.Undelivered().LimitBytes() > d.backlogLimit()/3*2
}

func (d *Delivery) giveUpBackfill() hold {
	d.account.GiveUpBackfill()
	d.Log.Warn("the backlog is near a limit, so this sink goes on without the remaining copies of the records that " +
		"other sinks have spilled or parked; let those sinks deliver them before you remove one")
	return hold{}
}
