package drain

import (
	"sync"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/drain/internal/schedule"
	"github.com/weir-agent/weir/internal/order"
	"github.com/weir-agent/weir/wab/record"
)

// entry is a letter in a schedule.
type entry = schedule.Entry[deadletter.Ref]

// parking is the schedule of the letters that wait for another try. The shards add to it, and the retrier
// works through it. It is rebuilt from the store at each start. It is safe for concurrent use.
type parking struct {
	retrier  *worker
	capacity int // maxScheduled, except in tests

	mu      sync.Mutex
	loaded  bool // the letters of earlier runs are scheduled
	lanes   map[pace.Lane]*parkedLane
	letters map[deadletter.Ref]scheduled // until the store has their end
	doubt   schedule.Doubt[record.ID]
}

type scheduled struct {
	*entry
	lane *parkedLane
	key  order.ID       // 0 unless it is in a line
	at   order.Position // in that line
}

// parkedLane is the waiting letters of one lane. It is guarded by parking.mu.
type parkedLane struct {
	pace.Lane
	stream
	queue       schedule.Queue[deadletter.Ref]
	unscheduled unscheduled
	lines       order.Queues[linedLetter] // see keyline.go
	backoff     pace.Backoff
	trouble     Trouble
	mistakes    int // suspects that were accepted

	// size is the records in a call. It halves with each failure, which finds the bad ones, and doubles
	// with each success.
	size      int
	failures  int // since a record of the lane was accepted
	calls     int
	restUntil time.Time
	// retryAfter is the part of that rest for which the endpoint has asked.
	retryAfter time.Time
	flaky      bool // the requests of the shard fail at random
	// To read one letter costs about as much as to read many, so those that are due are read together.
	cache map[deadletter.Ref]*deadletter.Letter
}

// reset empties the schedule.
func (p *parking) reset() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.loaded = false
	p.lanes = map[pace.Lane]*parkedLane{}
	p.letters = map[deadletter.Ref]scheduled{}
}

func (p *parking) laneLocked(id pace.Lane) *parkedLane {
	if p.lanes[id] == nil {
		p.lanes[id] = &parkedLane{Lane: id, size: 1}
	}
	return p.lanes[id]
}

// reopen ends the lane's backoff.
func (l *parkedLane) reopen() {
	l.failures = 0
	l.trouble = NoTrouble
	l.backoff.Reset()
}

// reopenForRequeue takes the cause of the lane's failures to be repaired.
func (l *parkedLane) reopenForRequeue() {
	l.reopen()
	l.size = maxBatchRecords
}

// add schedules the parked ones of the letters that a shard has stored. keys is as in items.
func (p *parking) add(of stream, letters []deadletter.Letter, keys []order.ID, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range letters {
		letter := &letters[i]
		l := p.laneLocked(of.in(letter.Shard))
		l.stream = of
		var key order.ID
		if keys != nil && joinsLine(letter, of.rule) {
			key = keys[i]
		}
		if key != 0 && !l.joinLocked(key, placeOf(letter), p.retrier.drain.to.keys.lined(letter, of.rule, now)) {
			continue
		}
		w := waitingOf(letter, of.rule, now)
		if _, known := p.letters[w.ref]; known || !letter.Parked {
			continue
		}
		e := p.newEntryLocked(l, w, key, placeOf(letter))
		if letter.Died.Before(now) {
			e.Failed = letter.Died // with its monotonic clock reading
		}
		switch {
		case w.inOrder:
			l.queue.AddInOrder(e)
		case w.reason == schedule.Suspect:
			l.queue.AddFailed(e, now)
		default:
			l.queue.Add(e)
		}
	}
	p.retrier.signal()
}

// waitingLetter is what the schedule needs to know of a letter.
type waitingLetter struct {
	ref     deadletter.Ref
	failed  int64 // in Unix nanoseconds
	strikes uint8
	reason  schedule.Reason
	inOrder bool // later records must wait for it
}

func waitingOf(l *deadletter.Letter, rule order.Rule, now time.Time) waitingLetter {
	w := waitingLetter{
		ref:     deadletter.RefOf(l.ID),
		failed:  min(l.Died.UnixNano(), now.UnixNano()), // the clock may have been set back
		strikes: uint8(l.Strikes),
		inOrder: l.Attempts == 0 && rule.Sequential(), // deferred, even if it was requeued since
	}
	if l.Requeued {
		w.reason = schedule.Requeued
	} else if isDeferred(l) {
		w.reason = schedule.Spilled
	}
	return w
}

func (p *parking) newEntryLocked(l *parkedLane, w waitingLetter, key order.ID, at order.Position) *entry {
	e := &entry{Key: w.ref, Reason: w.reason}
	e.Failed = time.Unix(0, w.failed)
	e.Strikes = int(w.strikes)
	p.letters[w.ref] = scheduled{entry: e, lane: l, key: key, at: at}
	return e
}

// scheduleLocked adds a letter from the store, which is due at once.
func (p *parking) scheduleLocked(l *parkedLane, w waitingLetter) {
	e := p.newEntryLocked(l, w, 0, order.Position{})
	if w.inOrder {
		l.queue.AddInOrder(e)
	} else {
		l.queue.Add(e)
	}
}

// accepted notes an accepted request of a shard. wasRejected says that the endpoint had rejected it before,
// and flaky that many requests fail at random.
func (p *parking) accepted(id pace.Lane, w schedule.Success, wasRejected, flaky bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.laneLocked(id)
	l.flaky = flaky
	p.acceptedLocked(l, w)
	if wasRejected {
		p.doubt.Raise(w.End)
	}
	if wasRejected || len(p.letters) > 0 {
		p.retrier.signal()
	}
}

func (p *parking) acceptedLocked(l *parkedLane, w schedule.Success) {
	l.queue.Accepted(w)
	l.reopen()
	if len(p.letters) == 0 {
		return
	}
	for _, other := range p.lanes {
		if other.Stream != l.Stream {
			continue
		}
		if other.queue.AcceptedElsewhere(w) {
			other.reopen()
		}
		// Senders have separate lanes only for their order. Otherwise a quiet edge's bad record would stay parked.
		if other.Shard == l.Shard {
			other.queue.Accepted(w)
		}
	}
}

// retryNow ends the pause of every lane and every letter.
func (p *parking) retryNow(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, l := range p.lanes {
		l.backoff.Hurry(now)
		l.queue.Hurry(now)
		l.restUntil = l.retryAfter
		l.unscheduled.restEnds = now
	}
	p.retrier.signal()
}

// mistakesOf returns how many records of a lane were parked and then accepted.
func (p *parking) mistakesOf(id pace.Lane) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.laneLocked(id).mistakes
}

// holdsBack reports whether a lane may have deferred records that later ones must not overtake.
func (p *parking) holdsBack(id pace.Lane) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.loaded || p.laneLocked(id).queue.InOrder()
}

// stateOf returns how the letters of a lane are doing.
func (p *parking) stateOf(id pace.Lane) (State, Trouble) {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.laneLocked(id)
	return stateOf(&l.backoff, l.trouble), l.trouble
}

func (p *parking) isLoaded() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.loaded
}
