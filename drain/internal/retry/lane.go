package retry

import (
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/drain/internal/blame"
	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/drain/internal/route"
	"github.com/weir-agent/weir/drain/internal/schedule"
	"github.com/weir-agent/weir/drain/internal/send"
	"github.com/weir-agent/weir/drain/internal/source"
	"github.com/weir-agent/weir/drain/internal/wait"
	"github.com/weir-agent/weir/internal/delivery/order"
)

// entry is a letter in a schedule.
type entry = schedule.Entry[deadletter.Ref]

// keyNotes is what a lane knows about some of its keys, beside their queues.
type keyNotes struct {
	names     map[order.ID]string // of those with spilled letters
	hasMoved  map[order.ID]bool   // a letter of its queue was finished
	inCall    map[order.ID]bool
	unremoved map[order.ID]int // letters that have left the queue, but not yet the store
	// hangsAt is when a letter that hangs may be sent next; see turns.go.
	hangsAt time.Time
}

func newKeyNotes() keyNotes {
	return keyNotes{
		names: map[order.ID]string{}, hasMoved: map[order.ID]bool{}, inCall: map[order.ID]bool{},
		unremoved: map[order.ID]int{},
	}
}

// lane is the waiting letters of one lane.
type lane struct {
	pace.Lane
	stream   route.Stream
	queue    schedule.Queue[deadletter.Ref]
	pagedOut pagedOut
	byKey    order.Queues[keyedLetter] // see keys.go
	keys     keyNotes
	backoff  pace.Backoff
	trouble  send.Trouble
	mistakes int // suspects that were accepted

	// size is the records in a call. It halves with each failure, which finds the bad ones, and doubles
	// with each success.
	size       int
	failures   int // since a record of the lane was accepted
	calls      int
	lastCall   uint64 // the number of its permit
	lastCallAt time.Time
	// keepsFailing is set if a letter has failed since the last one was accepted. The records of the log do not count.
	keepsFailing bool
	restUntil    time.Time
	// retryAfter is the part of that rest for which the endpoint has asked.
	retryAfter time.Time
	flaky      bool // the requests of the shard fail at random
	cache      cache
}

// reopen ends the lane's backoff.
func (l *lane) reopen() {
	l.failures = 0
	l.trouble = send.NoTrouble
	l.backoff.Reset()
}

// reopenForRequeue takes the cause of the lane's failures to be repaired.
func (l *lane) reopenForRequeue() {
	l.reopen()
	l.size = anySize
}

// anySize is a call size that no batch exceeds.
const anySize = 1 << 20

func (l *lane) health() send.Health { return send.HealthOf(&l.backoff, l.trouble) }

// hurry ends every pause for which the endpoint has not asked.
func (l *lane) hurry(now time.Time) {
	l.backoff.Hurry(now)
	l.queue.Hurry(now)
	l.restUntil = l.retryAfter
	l.pagedOut.restEnds = now
}

// readFailed makes the lane wait before it reads the store again.
func (l *lane) readFailed(now time.Time) { l.restUntil = now.Add(source.RetryDelay) }

// ask reports whether the lane may start a call now. If not, it returns when to ask again, or the zero time.
func (l *lane) ask(sender *send.Sender, now time.Time) (again time.Time, ok bool) {
	if due, waiting := l.queue.Due(); !waiting || due.After(now) {
		return due, false
	}
	if l.restUntil.After(now) {
		return l.restUntil, false
	}
	if l.stream.Rule.Keyed() { // see turns.go
		return time.Time{}, true
	}
	again, ok = l.backoff.Ask(now)
	return again, ok && l.calls < l.mostCalls(sender)
}

// mostCalls returns how many calls may be in flight.
func (l *lane) mostCalls(sender *send.Sender) int {
	if l.stream.Rule.Sequential() {
		return 1
	}
	calls := sender.Pacer.Concurrency()
	if l.failures == 0 && l.size > 1 {
		return calls + 1 // one more asks the pace to rise
	}
	if sender.Independent { // each letter that times out would otherwise delay the others
		return max(min(calls, sender.Pacer.MostCalls())/2, 1)
	}
	// Letters that fail may hang, and must leave room for the records of the log.
	return max(min(calls, sender.Router.UsualBatches)/2, 1)
}

// callSize returns the limit for the next call.
func (l *lane) callSize(sender *send.Sender) pace.Size {
	limit, batch := sender.CallSize(l.stream), sender.Router.Batch
	return pace.Size{Records: min(limit.Records, l.size, batch.Records), Bytes: min(limit.Bytes, batch.Bytes)}
}

// growCalls follows a success. The size ends above batchRecords, so that mostCalls sees it grow even if that is 1.
func (l *lane) growCalls(batchRecords int) { l.size = min(2*l.size, batchRecords+1) }

// shrinkCalls follows the failure of a call with that many letters.
func (l *lane) shrinkCalls(letters int) { l.size = max(letters/2, 1) }

func (l *lane) callStarted(permit *pace.Permit, keys []order.ID) {
	for _, key := range keys {
		l.keys.inCall[key] = true
	}
	l.calls++
	l.lastCall = permit.Number
	l.lastCallAt = permit.Started
	l.backoff.Start(permit)
}

func (l *lane) callEnded(permit *pace.Permit, keys []order.ID) {
	for _, key := range keys {
		delete(l.keys.inCall, key)
	}
	l.calls--
	l.backoff.End(permit)
}

// delivered takes an accepted letter out of the schedule, and reports whether it had been suspected.
func (l *lane) delivered(e *entry) (wasSuspect bool) {
	wasSuspect = e.Reason == schedule.Suspect
	if wasSuspect {
		l.mistakes++
	}
	l.queue.Delivered(e)
	l.keepsFailing = false
	return wasSuspect
}

// backOff makes the lane wait after a failure. The retry budget is not charged if a requeue has paid for it.
func (l *lane) backOff(sender *send.Sender, f send.Failure, v send.Result, spilled, paidByRequeue bool) {
	l.failures++
	l.keepsFailing = true
	l.trouble = send.TroubleOf(f, blame.Endpoint)
	if !l.stream.Rule.Keyed() {
		l.rest(sender, f, v)
	}
	stillRefused := spilled && !f.Class.Objects()
	ofEndpoint := f.Unsent || f.Class == blame.Throttled || stillRefused
	paid := paidByRequeue || sender.Pacer.AllowRetry(l.Stream, f.ForBudget(true))
	switch {
	case paid && !ofEndpoint: // letters are expected to fail
		l.backoff.Reset()
		l.trouble = send.BadRecords
	case f.Class == blame.Denied:
		l.backoff.Hold(sender.Pacer.Started(), sender.Waits, v.Ended)
	default:
		l.backoff.Fail(v.Permit, sender.Pacer.Started(), sender.Waits, v.Ended)
	}
}

// rest pauses all letters after a Retry-After or a timeout.
func (l *lane) rest(sender *send.Sender, f send.Failure, v send.Result) {
	l.retryAfter = wait.Latest(l.retryAfter, v.Ended.Add(v.RetryAfter))
	rest := v.RetryAfter
	if f.Class == blame.TimedOut && !sender.Independent {
		rest = v.Ended.Sub(v.Permit.Started) // letters that hang get at most half of the time
	}
	l.restUntil = wait.Latest(l.restUntil, v.Ended.Add(rest))
}
