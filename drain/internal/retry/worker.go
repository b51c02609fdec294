package retry

import (
	"maps"
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/internal/blame"
	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/drain/internal/schedule"
	"github.com/weir-agent/weir/drain/internal/send"
	"github.com/weir-agent/weir/drain/internal/source"
	"github.com/weir-agent/weir/drain/internal/turn"
	"github.com/weir-agent/weir/drain/internal/wait"
	"github.com/weir-agent/weir/internal/order"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// worker sends the letters that are due. It lasts for one call of Queue.Run.
type worker struct {
	index    *index
	keys     *keyOrder
	disk     *disk
	loop     *send.Loop
	sender   *send.Sender
	shards   Shards
	reporter Reporter
	inFlight int // records
}

// step starts every call and job that is ready.
func (w *worker) step(now time.Time) send.Next {
	next := wait.Earliest(w.keys.check(now), w.disk.startJob(now))
	status := Status{Health: send.Health{State: w.disk.state(now)}}
	for _, l := range turn.Sorted(w.sender.Turns, maps.All(w.index.lanes), pace.Lane.Compare) {
		status.Spilled += l.queue.Spilled()
		if !w.disk.busy { // readPage may be using the lists
			next = wait.Earliest(next, l.pagedOut.endRest(now))
		}
		page, _ := w.index.nextPage(l, now)
		due, waiting := l.queue.Due()
		noneIsDue := !waiting || due.After(now)
		if page == nil && l.calls == 0 && noneIsDue {
			w.disk.dropCache(l)
			next = wait.Earliest(next, due)
			continue
		}
		for sent := w.loop.MaySend() && w.disk.keepsUp(); sent; {
			var again time.Time
			again, sent = w.sendNext(l, now)
			status.NextAttempt = wait.Earliest(status.NextAttempt, again)
		}
		if health := l.health(); health.State > status.Health.State {
			status.Health = health
		}
	}
	status.Loop = w.loop.Status()
	status.Records = w.inFlight
	w.reporter.Stepped(status)
	return send.Next{At: wait.Earliest(next, status.NextAttempt), Done: w.disk.closed}
}

// sendNext starts a call for the letters of l that are due. If it cannot, it returns false and when to try again.
func (w *worker) sendNext(l *lane, now time.Time) (again time.Time, ok bool) {
	if list, n := w.index.nextPage(l, now); list != nil {
		if l.restUntil.After(now) {
			return l.restUntil, false
		}
		w.disk.readPage(l, list, n)
		return time.Time{}, false
	}
	if again, ok := l.ask(w.sender, now); !ok {
		return again, false
	}
	limit := l.callSize(w.sender)
	due := w.keys.dueInTurn(l, limit.Records, now)
	if len(due) == 0 {
		return now, false
	}
	letters := w.disk.cached(l, due)
	if len(letters) == 0 {
		w.disk.readDue(l, now)
		return time.Time{}, false
	}
	c := attempt{lane: l, letters: letters, lastSuccess: l.queue.LastSuccess()}
	c.letters = letters[:c.batch().Fitting(limit)]
	c.entries = l.queue.Take(len(c.letters), now)
	taken := c.batch().Size()
	w.keys.extend(&c, pace.Size{Records: limit.Records - taken.Records, Bytes: limit.Bytes - taken.Bytes})
	batch := c.batch()
	permit, again := w.loop.Permit(l.Lane, pace.Delivery, batch.Size(), now)
	if permit == nil {
		l.queue.Return(c.entries)
		return again, false
	}
	l.callStarted(permit)
	w.inFlight += batch.Len()
	b := sinks.Batch{Shard: l.Shard, Records: batch.Records, Key: record.BatchKey(batch.Records), Attempt: 1}
	w.loop.Call(permit, b, l.stream.Rule, func(v send.Result) pace.Failure { return w.finish(c, v) })
	return time.Time{}, true
}

// finish applies the result of a call.
func (w *worker) finish(c attempt, v send.Result) (forPace pace.Failure) {
	l := c.lane
	l.callEnded(v.Permit)
	w.inFlight -= len(c.entries)
	blockedShard := l.queue.InOrder()
	spilled := c.entries[0].Reason == schedule.Spilled
	suspects := slices.ContainsFunc(c.entries, func(e *entry) bool { return e.Reason == schedule.Suspect })

	if v.Delivered > 0 {
		w.accepted(c, v)
	}
	l.queue.Return(source.Pick(c.entries, v.Untried))
	for _, i := range v.Isolated {
		l.queue.Remove(c.entries[i])
		letter := c.failedLetter(i, v)
		w.keys.noteFailure(&letter)
		w.disk.changes.refused = append(w.disk.changes.refused, letter)
	}
	for _, f := range v.Failures {
		w.failed(c, f, v)
		l.backOff(w.sender, f, v, spilled)
		ofEndpoint := !suspects && !f.Class.Objects() // that a suspect fails again says nothing about the endpoint
		if f.Class == blame.Throttled && !spilled {
			ofEndpoint = f.Status != c.letters[f.Records[0]].Status // unless the letter was set aside for this answer
		}
		if ofEndpoint {
			forPace = max(forPace, f.OfEndpoint(&l.backoff))
		}
	}
	if blockedShard && !l.queue.InOrder() {
		w.shards.Wake()
	}
	return forPace
}

func (w *worker) accepted(c attempt, v send.Result) {
	for i, e := range c.entries {
		if !v.IsDelivered(i) {
			continue
		}
		if wasSuspect := c.lane.delivered(e); wasSuspect {
			w.index.doubt.Raise(v.Ended)
		}
		w.disk.changes.delivered = append(w.disk.changes.delivered, c.letters[i].Record)
	}
	c.lane.growCalls(w.sender.Router.Batch.Records)
	w.index.accepted(c.lane, successOf(v))
}

func successOf(v send.Result) schedule.Success {
	return schedule.Success{Start: v.Permit.Started, End: v.Ended}
}

// failed puts the letters of f back into the schedule.
func (w *worker) failed(c attempt, f send.Failure, v send.Result) {
	l := c.lane
	if !f.Unsent {
		l.shrinkCalls(len(c.entries))
	}
	alone := len(f.Records) == 1 || w.sender.Router.Able.OneByOne
	if f.Unsent || !alone {
		l.queue.Return(source.Pick(c.entries, f.Records))
		return
	}
	facts := schedule.Failure{
		Start:       v.Permit.Started,
		End:         v.Ended,
		LastSuccess: c.lastSuccess,
		Rejected:    f.Class.Objects(),
		Curable:     w.sender.Router.Able.Forwards && !f.Class.Objects(), // a hub or broker says if a refusal is final
		Doubted:     w.index.doubt.Active(v.Ended),
		Throttled:   f.Class == blame.Throttled,
		Flaky:       l.flaky && f.Class == blame.Failed,
		Patience:    max(f.Class.Patience(l.stream.Rule), order.Transient),
	}
	changes := &w.disk.changes
	for _, i := range f.Records {
		e, letter := c.entries[i], c.failedLetter(i, v)
		w.keys.noteFailure(&letter)
		e.LongestPause = w.keys.longestPause(l, e)
		switch l.queue.Failed(e, facts) {
		case schedule.Updated:
			letter.Parked = true
			letter.Strikes = e.Strikes
			changes.refused = append(changes.refused, letter)
		case schedule.Final:
			changes.refused = append(changes.refused, letter)
			// Once its key has moved on, only an operator may send it again.
			keyMovesOn := w.index.letters[e.Key].key != 0 && l.stream.Rule.Patience == order.UntilFinal
			if !keyMovesOn {
				changes.givenUp = append(changes.givenUp, letter)
			}
		}
		w.index.evict(l, e)
	}
}
