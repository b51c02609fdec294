package drain

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/drain/internal/blame"
	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/drain/internal/schedule"
	"github.com/weir-agent/weir/drain/internal/turn"
	"github.com/weir-agent/weir/internal/order"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// retrier sends the letters that the schedule says are due. It holds parking.mu except while it waits.
// retrierdisk.go has its reads and writes, and retrierscan.go finds the letters in the store.
type retrier struct {
	*loop
	parking  *parking
	disk     retrierDisk
	inFlight int  // records
	closed   bool // the store is

	linesCheckAt time.Time
}

// retry is a call for letters.
type retry struct {
	lane    *parkedLane
	entries []*entry
	letters []*deadletter.Letter
	witness schedule.Success // of the lane, at the start
}

func (c retry) batch() (batch items) {
	for _, letter := range c.letters {
		batch.records = append(batch.records, letter.Record)
	}
	return batch
}

// runRetrier runs one retrier.
func (d *Drain) runRetrier(ctx context.Context) error {
	r := &retrier{loop: newLoop(ctx, d.parking.retrier), parking: d.parking}
	r.disk.scanAt = time.Now()
	defer d.parking.reset()
	defer r.close()
	watcher := d.turns.Join()
	r.wg.Go(func() { r.watchRequeues(watcher) })

	for {
		now := time.Now()
		var next time.Time
		r.locked(func() { next = r.step(now) })
		if r.closed {
			return wab.ErrClosed
		}
		if r.continueStop(now) {
			return nil
		}
		if event := r.await(inputs{}, next); event != nil {
			r.locked(func() { r.handle(event) })
		}
	}
}

func (r *retrier) locked(f func()) {
	r.parking.mu.Lock()
	defer r.parking.mu.Unlock()
	f()
}

// step starts every call and job that is ready. It returns when to call it again, or the zero time.
func (r *retrier) step(now time.Time) time.Time {
	next := earliest(r.checkLines(now), r.startJob(now))
	state, trouble := r.diskState(now), NoTrouble
	var attempt time.Time
	deferred := 0
	for _, l := range turn.Sorted(r.drain.turns, maps.All(r.parking.lanes), pace.Lane.Compare) {
		deferred += l.queue.Spilled()
		if !r.disk.busy { // readPage may be using the lists
			next = earliest(next, l.unscheduled.endRest(now))
		}
		page, _ := r.parking.nextPageLocked(l, now)
		due, waiting := l.queue.Due()
		noneIsDue := !waiting || due.After(now)
		if page == nil && l.calls == 0 && noneIsDue {
			if followersAreNext := l.rule.Keyed() && !r.disk.changes.empty(); !followersAreNext {
				l.cache = nil
			}
			next = earliest(next, due)
			continue
		}
		for sent := r.maySend() && r.disk.keepsUp(); sent; {
			var again time.Time
			again, sent = r.sendNext(l, now)
			attempt = earliest(attempt, again)
		}
		if of := stateOf(&l.backoff, l.trouble); of > state {
			state = of
			trouble = l.trouble
		}
	}
	r.worker.meter.update(func(st *ShardStats) {
		st.InFlight = len(r.calls)
		st.InFlightRecords = r.inFlight
		st.NextAttempt = attempt
		st.Trouble = trouble
		st.Deferred = deferred
	})
	r.publishState(state)
	return earliest(next, attempt)
}

// mostCalls returns how many calls of l may be in flight.
func (r *retrier) mostCalls(l *parkedLane) (calls int) {
	if l.rule.Sequential() {
		return 1
	}
	r.drain.pacer.with(func(p *pace.Pace) { calls = p.Concurrency() })
	if l.failures == 0 && l.size > 1 {
		return calls + 1 // one more asks the pace to rise
	}
	// Letters that fail may hang, and must leave room for the records of the log.
	return max(min(calls, r.opts.MaxInFlight)/2, 1)
}

// sendNext starts a call for the letters of l that are due. If it cannot, it returns false and when to try
// again.
func (r *retrier) sendNext(l *parkedLane, now time.Time) (again time.Time, ok bool) {
	if list, n := r.parking.nextPageLocked(l, now); list != nil {
		if l.restUntil.After(now) {
			return l.restUntil, false
		}
		r.readPage(l, list, n)
		return time.Time{}, false
	}
	if due, waiting := l.queue.Due(); !waiting || due.After(now) {
		return due, false
	}
	if l.restUntil.After(now) {
		return l.restUntil, false
	}
	if again, ok := l.backoff.Ask(now); !ok || l.calls >= r.mostCalls(l) {
		return again, false
	}
	limit := r.drain.to.callSize(r.drain.pacer, l.stream)
	limit.Records = min(limit.Records, l.size, r.opts.BatchRecords)
	limit.Bytes = min(limit.Bytes, r.opts.BatchBytes)
	due := r.dueInTurn(l, limit.Records, now)
	if len(due) == 0 {
		return now, false
	}
	letters := r.cached(l, due)
	if len(letters) == 0 {
		r.readDue(l, now)
		return time.Time{}, false
	}
	c := retry{lane: l, letters: letters, witness: l.queue.LastSuccess()}
	c.letters = letters[:c.batch().fitting(limit)]
	c.entries = l.queue.Take(len(c.letters), now)
	taken := c.batch().size()
	r.extend(&c, pace.Size{Records: limit.Records - taken.Records, Bytes: limit.Bytes - taken.Bytes})
	batch := c.batch()
	t, again := r.permit(l.Lane, pace.Delivery, batch.size(), now)
	if t == nil {
		l.queue.Return(c.entries)
		return again, false
	}
	l.calls++
	l.backoff.Start(t)
	r.inFlight += batch.len()
	b := sinks.Batch{Shard: l.Shard, Records: batch.records, Key: record.BatchKey(batch.records), Attempt: 1}
	r.call(t, b, l.rule, func(v result) pace.Failure { return r.finish(c, v) })
	return time.Time{}, true
}

// finish applies the result of a call.
func (r *retrier) finish(c retry, v result) (forPace pace.Failure) {
	l := c.lane
	l.calls--
	l.backoff.End(v.permit)
	r.inFlight -= len(c.entries)
	heldBack := l.queue.InOrder()
	deferred := c.entries[0].Reason == schedule.Spilled
	suspects := slices.ContainsFunc(c.entries, func(e *entry) bool { return e.Reason == schedule.Suspect })

	if v.delivered > 0 {
		r.accepted(c, v)
	}
	l.queue.Return(pick(c.entries, v.untried))
	for _, i := range v.isolated {
		l.queue.Remove(c.entries[i])
		letter := c.failedLetter(i, v)
		r.noteFailure(&letter)
		r.disk.changes.refused = append(r.disk.changes.refused, letter)
	}
	for _, f := range v.failures {
		r.failed(c, f, v)
		r.backOff(l, f, v, deferred)
		ofEndpoint := !suspects && !f.Class.Objects() // that a suspect fails again says nothing about the endpoint
		if f.Class == blame.Throttled && !deferred {
			ofEndpoint = f.Status != c.letters[f.records[0]].Status // unless the letter was set aside for this answer
		}
		if ofEndpoint {
			forPace = max(forPace, f.ofEndpoint(&l.backoff))
		}
	}
	if heldBack && !l.queue.InOrder() {
		r.drain.wakeShards()
	}
	return forPace
}

func (r *retrier) accepted(c retry, v result) {
	l := c.lane
	for i, e := range c.entries {
		if !v.isDelivered(i) {
			continue
		}
		if e.Reason == schedule.Suspect {
			l.mistakes++
			r.parking.doubt.Raise(v.ended)
		}
		l.queue.Delivered(e)
		r.disk.changes.delivered = append(r.disk.changes.delivered, c.letters[i].Record)
	}
	l.size = min(2*l.size, r.opts.BatchRecords+1)
	r.parking.acceptedLocked(l, v.witness())
}

// failed puts the letters of f back into the schedule.
func (r *retrier) failed(c retry, f failure, v result) {
	l := c.lane
	if !f.unsent {
		l.size = max(len(c.entries)/2, 1)
	}
	alone := len(f.records) == 1 || r.drain.to.OneByOne
	if f.unsent || !alone {
		l.queue.Return(pick(c.entries, f.records))
		return
	}
	facts := schedule.Failure{
		Start:       v.permit.Started,
		End:         v.ended,
		LastSuccess: c.witness,
		Rejected:    f.Class.Objects(),
		Curable:     r.drain.to.Forwards && !f.Class.Objects(), // a hub or a broker says so if a refusal is final
		Doubted:     r.parking.doubt.Active(v.ended),
		Throttled:   f.Class == blame.Throttled,
		Flaky:       l.flaky && f.Class == blame.Failed,
		Patience:    max(f.Class.Patience(l.rule), order.Transient),
	}
	changes := &r.disk.changes
	for _, i := range f.records {
		e, letter := c.entries[i], c.failedLetter(i, v)
		r.noteFailure(&letter)
		e.LongestPause = r.longestPause(l, e)
		switch l.queue.Failed(e, facts) {
		case schedule.Updated:
			letter.Parked = true
			letter.Strikes = e.Strikes
			changes.refused = append(changes.refused, letter)
		case schedule.Final:
			changes.refused = append(changes.refused, letter)
			// Once its key has moved on, only an operator may send it again.
			if keyMovesOn := r.parking.letters[e.Key].key != 0 && l.rule.Patience == order.UntilFinal; !keyMovesOn {
				changes.judged = append(changes.judged, letter)
			}
		}
		r.parking.evictLocked(l, e)
	}
}

// failedLetter counts an attempt at letter i, and returns it as a final letter with its outcome.
func (c retry) failedLetter(i int, v result) deadletter.Letter {
	was, o := c.letters[i], v.outcomes[i]
	was.Attempts++
	return deadletter.Letter{
		Record: was.Record, Shard: was.Shard, Reason: o.Reason, Status: o.Status, Attempts: was.Attempts, Died: v.ended,
	}
}

// backOff makes l wait after a failure.
func (r *retrier) backOff(l *parkedLane, f failure, v result, deferred bool) {
	l.failures++
	l.trouble = troubleOf(f, blame.Endpoint)
	if until := v.ended.Add(v.wait); until.After(l.retryAfter) {
		l.retryAfter = until
	}
	rest := v.wait
	if f.Class == blame.TimedOut {
		rest = v.ended.Sub(v.permit.Started) // letters that hang get at most half of the time
	}
	if until := v.ended.Add(rest); until.After(l.restUntil) {
		l.restUntil = until
	}
	stillRefused := deferred && !f.Class.Objects()
	ofEndpoint := f.unsent || f.Class == blame.Throttled || stillRefused
	paid := r.drain.pacer.allowRetry(l.Lane, f.forBudget(true))
	switch {
	case paid && !ofEndpoint: // letters are expected to fail
		l.backoff.Reset()
		l.trouble = BadRecords
	case f.Class == blame.Denied:
		l.backoff.Hold(r.drain.pacer.started(), r.opts.waits(), v.ended)
	default:
		l.backoff.Fail(v.permit, r.drain.pacer.started(), r.opts.waits(), v.ended)
	}
}
