package drain

import (
	"maps"
	"time"

	"github.com/weir-agent/weir/drain/internal/lane"
	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/drain/internal/retry"
	"github.com/weir-agent/weir/drain/internal/route"
	"github.com/weir-agent/weir/drain/internal/turn"
	"github.com/weir-agent/weir/drain/internal/window"
	"github.com/weir-agent/weir/internal/order"
	"github.com/weir-agent/weir/wab/record"
)

// keySpiller tends the stuck keys, whose blocked records follow a letter:
//
//	the letter                                       the blocked records are
//	has been passed by an accepted record            spilled to the store, after that letter
//	has not, and may have been parked in an outage   left alone, so the backlog stays in the log
//	no longer blocks its key                         unblocked
type keySpiller struct {
	pending *pending
	writer  *letterWriter
	retries *retry.Queue
	batch   pace.Size
	turns   turn.Scheduler

	spillAt  time.Time  // of the next spill, unless the room is needed
	noRoom   bool       // the store had no room for the last spill
	unpassed *lane.Lane // a lane with a stuck key that stays in the log, or nil
}

func (k *keySpiller) step(now time.Time) time.Time {
	keys, lanes := k.pending.keys, k.pending.lanes
	k.unpassed = nil
	if keys.StuckKeys() == 0 {
		k.noRoom = false
		return time.Time{}
	}
	highestAcked := lanes.HighestAcked()
	// Only delivery makes holes. They count as passing, because highestAcked does not survive a restart.
	manyHoles := k.pending.tracker.Holes() >= window.MaxHoles/2
	free, passed := map[route.Stream][]order.ID{}, map[route.Stream][]order.ID{}
	for key, stream := range keys.Stuck(k.turns) {
		l := lanes.Of(stream)
		letter, inStore := k.retries.FirstInStore(l.ID(), key)
		switch {
		case !inStore:
			free[stream] = append(free[stream], key)
		case letter.Before(highestAcked), manyHoles:
			passed[stream] = append(passed[stream], key)
		default:
			k.unpassed = l
		}
	}
	for stream, ids := range free {
		k.pending.unblock(lanes.Of(stream), ids)
	}
	// Each spill costs two syncs, so a trickle of records is collected for a while.
	roomIsNeeded := manyHoles || keys.Blocked() >= k.batch.Records || keys.Full()
	if roomIsNeeded || !now.Before(k.spillAt) {
		for stream, ids := range turn.Sorted(k.turns, maps.All(passed), route.Stream.Compare) {
			k.spill(lanes.Of(stream), ids, now)
		}
	}
	return now.Add(bypassInterval)
}

// spill moves up to a batch of the blocked records of those keys to the store, unless another write is under way.
func (k *keySpiller) spill(l *lane.Lane, ids []order.ID, now time.Time) {
	outbox := k.pending.outbox
	if outbox.hasStage(storing) {
		return
	}
	roomInStore, roomInBatch := k.writer.roomToSpill(), k.batch.Bytes
	records := k.pending.keys.Spill(ids, k.batch.Records, func(r *record.Record) bool {
		roomInStore -= int64(len(r.Payload) + letterOverhead)
		if roomInStore < 0 || roomInBatch <= 0 {
			return false
		}
		roomInBatch -= len(r.Payload)
		return true
	})
	k.noRoom = records.Len() == 0
	if k.noRoom {
		return
	}
	if wasAll := records.Len() < k.batch.Records && roomInBatch > 0; wasAll {
		k.spillAt = now.Add(bypassInterval)
	}
	p := &subBatch{List: records, batch: k.pending.keys.Batch(), lane: l}
	outbox.add(p)
	if !k.pending.expire(p, now) {
		outbox.replace(p, p.toSpill("waits for an earlier record with the same order key", 0, now))
	}
}

// waitingLane returns a lane with a stuck key whose records stay in the log, or nil.
func (k *keySpiller) waitingLane() *lane.Lane { return k.unpassed }

// stoppedByStore reports whether other keys wait because the store has no room for the records of stuck keys.
func (k *keySpiller) stoppedByStore() bool {
	return k.noRoom && (k.pending.keys.Full() || k.pending.tracker.Holes() >= window.MaxHoles)
}
