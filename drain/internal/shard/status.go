package shard

import (
	"cmp"
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/internal/lane"
	"github.com/weir-agent/weir/drain/internal/retry"
	"github.com/weir-agent/weir/drain/internal/send"
	"github.com/weir-agent/weir/internal/delivery/order"
	"github.com/weir-agent/weir/wab/record"
)

// statusReporter publishes the state of a session. It changes nothing else.
type statusReporter struct {
	pending    *pending
	writer     *letterWriter
	keySpiller *keySpiller
	fresh      *freshReader
	loop       *send.Loop
	pacer      *send.Pacer
	retries    *retry.Queue
	reporter   Reporter
	shard      int

	queuesAt time.Time // when to publish the queues of keys next; zero if there are none
}

// publish takes the time of the next attempt, and the error that has stopped the batcher.
func (r *statusReporter) publish(nextAttempt time.Time, readErr error, now time.Time) {
	outbox := r.pending.outbox
	r.reporter.Published(Status{
		Loop:             r.loop.Status(),
		Health:           r.health(now),
		StoreIsFull:      outbox.hasStage(overflow) || r.keySpiller.stoppedByStore(),
		ReadError:        readErr,
		Batches:          r.pending.tracker.Batches(),
		Records:          outbox.records() + r.pending.keys.Blocked(),
		NextAttempt:      nextAttempt,
		Oldest:           r.pending.tracker.Oldest(),
		Fresh:            r.fresh.stats(),
		OtherStreamsWork: r.pending.lanes.Bypassing(),
		WaitsForLetters:  r.keySpiller.waitingLane() != nil && outbox.empty(),
		FollowsLetters:   r.followsLetters(),
		Blocking:         r.blocking(),
		RequestRecords:   r.pacer.ProvenSize().Records,
	})
}

// followsLetters reports whether the next records may not be sent before letters in the store.
func (r *statusReporter) followsLetters() bool {
	if r.pending.outbox.empty() {
		return r.pending.keys.StuckKeys() > 0
	}
	for _, l := range r.pending.lanes.All() {
		if r.pending.followsSpilled(l) {
			return true
		}
	}
	return false
}

// publishQueues publishes the longest queues of keys, once a second. It returns when to call it again.
func (r *statusReporter) publishQueues(now time.Time) time.Time {
	w := r.pending
	switch {
	case w.keys.Blocked() == 0 && !r.queuesAt.IsZero():
		r.queuesAt = time.Time{}
		r.reporter.Queues(nil)
	case w.keys.Blocked() == 0, r.queuesAt.After(now):
	case r.queuesAt.IsZero(): // most queues are gone by then
		r.queuesAt = now.Add(time.Second)
	default:
		r.queuesAt = now.Add(time.Second)
		queues := map[order.ID]KeyQueue{}
		for _, q := range w.keys.Longest(MostListedKeys) {
			first := cmp.Or(w.outbox.recordAt(q.First), q.Blocked)
			queues[q.Key] = KeyQueue{
				Key: w.router.Keys.Name(first, r.shard), Shard: r.shard, Records: q.Records,
				First: first.ID, Appended: first.Appended, Letters: r.lettersOf(q.Key),
			}
		}
		r.reporter.Queues(queues)
	}
	return r.queuesAt
}

func (r *statusReporter) lettersOf(key order.ID) (letters int) {
	for _, l := range r.pending.lanes.All() {
		letters += r.retries.CountInStore(l.ID(), key)
	}
	return letters
}

// troubleRanks decides between lanes in the same state, so that the result does not depend on their order.
var troubleRanks = [...]int{
	send.BadRecords: 1, send.Denied: 2, send.Flaky: 3, send.Outage: 4, send.RejectsAll: 5, send.Throttled: 6,
	send.Unreachable: 7,
}

// health returns the worst state of any pending record, and the trouble behind it.
func (r *statusReporter) health(now time.Time) (worst send.Health) {
	for _, l := range r.pending.lanes.All() {
		h := r.healthOf(l, now)
		if h.State > worst.State || h.State == worst.State && troubleRanks[h.Trouble] > troubleRanks[worst.Trouble] {
			worst = h
		}
	}
	outbox := r.pending.outbox
	if l := r.keySpiller.waitingLane(); l != nil && outbox.empty() { // all that is left waits for the retry queue
		worst = r.retries.Health(l.ID())
	}
	switch {
	case r.writer.isFailing():
		worst.State = max(worst.State, send.Retrying)
	case r.pending.tracker.Batches() > 0 || !outbox.empty():
		worst.State = max(worst.State, send.Delivering)
	}
	return worst
}

func (r *statusReporter) healthOf(l *lane.Lane, now time.Time) send.Health {
	oldest := r.pending.outbox.oldestOf(l)
	lately := now.Add(-spillAfter)
	switch {
	case oldest == nil:
		return send.Health{}
	case l.Stall().SpilledAfter(lately) && oldest.Records[0].Appended.After(lately):
		return send.Health{} // its records come and go, and the retry queue reports how they are doing
	case r.pending.followsSpilled(l):
		return r.retries.Health(l.ID())
	}
	return l.Health()
}

// blocking returns the oldest record of a lane, if it fails while others may not overtake it.
func (r *statusReporter) blocking() record.Coordinate {
	outbox := r.pending.outbox
	for _, l := range r.pending.lanes.All() {
		// If no other key can be delivered, nothing tells a bad record from an outage. Only an operator can then move it.
		blocksKey := l.Rule().Keyed() && l.KeepsFailing()
		othersMayPass := !l.Rule().Strict() && !blocksKey
		if othersMayPass || !outbox.hasLane(l) {
			continue
		}
		p := outbox.all[slices.IndexFunc(outbox.all, func(p *subBatch) bool { return p.lane == l })]
		failedAlone := p.Len() == 1 && !p.history.Since.IsZero()
		if p.unanswered() && (failedAlone || l.FailedAsProbe(p.Start())) {
			return p.Records[0].Coordinate
		}
	}
	return record.Coordinate{}
}
