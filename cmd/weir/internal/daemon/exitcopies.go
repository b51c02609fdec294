package daemon

import (
	"math"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/engine"
	"github.com/weir-agent/weir/engine/account"
	"github.com/weir-agent/weir/wab/record"
)

// A copy of an outbox row is never sent after its source has stopped, and its row is still in the table. So it is not
// undelivered at exit. The drain soon removes such copies, unless it is paused, or waits for an endpoint that hangs.
// This file therefore counts the other records.

// recountTimeout limits the reading for one count, which a disk that hangs must not prolong.
const recountTimeout = 500 * time.Millisecond

// originals counts the undelivered records of a sink that are not copies. Each figure is an upper bound.
type originals struct {
	inLog   []int64 // by shard; nil if they are unknown
	letters int64
}

func tracksCopies(e *engine.Engine) bool {
	for n := range math.MaxUint8 + 1 {
		if e.IsTracked(record.Source(n)) {
			return true
		}
	}
	return false
}

// countOriginals stops reading a shard once it has found enough records. Without copies, it does no I/O.
func countOriginals(e *engine.Engine, v *delivery, enough int64) originals {
	if left := v.Undelivered(); !tracksCopies(e) || !left.HasWork() && !left.HasLetters() {
		return originals{}
	}
	deadline := time.Now().Add(recountTimeout)
	counted := make(chan originals, 1)
	go func() { counted <- readOriginals(e, v, enough, deadline) }()
	select {
	case o := <-counted:
		return o
	case <-time.After(time.Until(deadline)):
		return originals{}
	}
}

func readOriginals(e *engine.Engine, v *delivery, enough int64, deadline time.Time) (o originals) {
	const partRecords, partBytes = 1000, 4 << 20
	waiting := e.FollowWaiting(v.Delivery)
	defer waiting.Close()
	for shard, view := range waiting.Look() {
		o.letters += int64(view.Waiting.Without(view.InLog).Count())
		found := int64(0)
		unread := view.InLog
		for _, r := range view.InLog {
			for r.From.Before(r.To) && found < enough {
				part, err := waiting.Read(shard, r, partRecords, partBytes)
				if err != nil || time.Now().After(deadline) {
					return originals{}
				}
				found += int64(len(part.Records))
				unread = unread.Without(part.Seen)
				r.From = part.Next
			}
		}
		o.inLog = append(o.inLog, found+int64(unread.Count()))
	}
	if waiting.HasHidden() {
		return originals{}
	}
	return o
}

// areToBeSent reports whether left may have an original that is not a dead letter.
func (o originals) areToBeSent(left account.Undelivered) bool {
	if o.inLog == nil {
		return left.HasWork()
	}
	queue := o.limitQueue(left.Queue())
	toSend := queue.Parked + queue.Requeued
	for shard := range o.inLog {
		backlog := left.Backlog(shard)
		toSend += o.limitBacklog(shard, backlog.Records, backlog.Spilled)
	}
	return toSend > 0
}

// limitBacklog leaves the copies out of the backlog of a shard. spilled is its part that is in the DLQ.
func (o originals) limitBacklog(shard int, records, spilled int64) int64 {
	if o.inLog == nil {
		return records
	}
	return min(records, o.inLog[shard]+min(spilled, o.letters))
}

// limitQueue leaves the copies out of a DLQ. It takes the dead letters for originals first, because the engine requeues
// those that are copies.
func (o originals) limitQueue(q admin.DeadLetters) admin.DeadLetters {
	if o.inLog == nil {
		return q
	}
	dead := min(q.Records-q.Parked-q.Requeued, o.letters)
	q.Parked = min(q.Parked, o.letters-dead)
	q.Requeued = min(q.Requeued, o.letters-dead-q.Parked)
	q.Records = dead + q.Parked + q.Requeued
	return q
}
