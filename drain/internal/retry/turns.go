package retry

import (
	"cmp"
	"time"

	"github.com/weir-agent/weir/drain/internal/blame"
	"github.com/weir-agent/weir/drain/internal/schedule"
	"github.com/weir-agent/weir/drain/internal/send"
	"github.com/weir-agent/weir/drain/internal/wait"
	"github.com/weir-agent/weir/internal/delivery/order"
)

// In a lane with keys, a failure delays only the letter that has failed. Each pause is that letter's due time:
//
//	the letter                               waits
//	got a Retry-After                        for that time
//	has a key with its own quota             for that quota
//	timed out                                until those that hang take at most half of the allowed calls
//	was spilled, and has not failed for long for an exponential backoff; it does not yet count as parked
//	has failed in any way                    also for the lane's backoff
//	has not failed                           for the lane's backoff only once many keys have failed

// quotaPatience is how long a spilled letter may be throttled before it counts as parked, if an earlier one of its
// key was accepted. It outlasts a quota per minute.
const quotaPatience = 2 * time.Minute

const (
	logTurns = 7
	// yieldInterval is how often a lane that yields looks again, if no accepted call wakes it.
	yieldInterval = 100 * time.Millisecond
)

// keyTurns applies the table.
type keyTurns struct {
	index  *index
	keys   *keyOrder
	sender *send.Sender
	waker  wait.Waker
}

// next returns up to n entries that are first in the schedule and may share a call. If there are none, it returns
// when to ask again.
func (t keyTurns) next(l *lane, n int, now time.Time) (due []*entry, again time.Time) {
	if again, ok := l.backoff.Ask(now); !ok && !l.backoff.SparesOtherKeys() {
		return nil, again
	}
	for {
		first := t.keys.dueInTurn(l, 1, now)
		if len(first) == 0 {
			again, _ = l.queue.Due()
			return nil, again
		}
		opensAt := t.opensAt(l, first[0], now)
		if !opensAt.After(now) {
			break
		}
		l.queue.Postpone(first[0], opensAt)
	}
	due = t.keys.dueInTurn(l, n, now)
	if due[0].Reason == schedule.Spilled && t.yieldsToLog(l, now) {
		return nil, now.Add(yieldInterval)
	}
	for i := 1; i < len(due); i++ {
		areAlike := t.hasFailed(due[i]) == t.hasFailed(due[0])
		if !areAlike || t.goesAlone(l, due[0]) || t.goesAlone(l, due[i]) || t.opensAt(l, due[i], now).After(now) {
			return due[:i], time.Time{}
		}
	}
	return due, time.Time{}
}

// yieldsToLog reports whether the keys in the store have had their share of the permits. The log may have any number
// of keys, and counts as logTurns of them.
func (t keyTurns) yieldsToLog(l *lane, now time.Time) bool {
	since := t.sender.Pacer.Started() - l.lastCall
	share := uint64(logTurns / max(l.byKey.Len(), 1))
	return since < share && t.sender.Pacer.IsContended(t.waker, l.Stream) && t.sender.Pacer.HasRoom(l.Lane, now)
}

func (t keyTurns) hasFailed(e *entry) bool {
	return e.Reason == schedule.Suspect || t.index.letters[e.Key].failures != nil
}

func (t keyTurns) goesAlone(l *lane, e *entry) bool {
	letter := t.index.letters[e.Key]
	hangs := letter.failures != nil && letter.failures.hangs
	return hangs || len(t.sender.Pacer.KeysWithQuota(l.Stream, []order.ID{letter.key})) > 0
}

// opensAt returns the end of the pauses that an operator cannot cut short, or that concern more than one letter.
func (t keyTurns) opensAt(l *lane, e *entry, now time.Time) time.Time {
	letter := t.index.letters[e.Key]
	at := t.sender.Pacer.KeyOpensAt(l.ForKey(letter.key))
	if letter.failures != nil {
		at = wait.Latest(at, letter.failures.retryAfter)
	}
	if again, ok := l.backoff.Ask(now); !ok && t.hasFailed(e) {
		afterTrial := now.Add(keyCheckInterval)
		at = wait.Latest(at, cmp.Or(again, afterTrial))
	}
	return at
}

// failed notes the failure of a letter that is taken.
func (t keyTurns) failed(e *entry, f send.Failure, v send.Result) {
	letter := t.index.letters[e.Key]
	if letter.failures == nil {
		letter.failures = &failures{since: v.Permit.Started}
		t.index.letters[e.Key] = letter
	}
	letter.lane.queue.MoveBack(e)
	letter.failures.count++
	letter.failures.retryAfter = v.Ended.Add(v.RetryAfter)
	letter.failures.hangs = f.Class == blame.TimedOut
}

// mayBeTransient reports whether a spilled letter gets another attempt before it counts as parked, as it would in
// the log.
func (t keyTurns) mayBeTransient(e *entry, isBacklog bool, f send.Failure, v send.Result) bool {
	letter := t.index.letters[e.Key]
	if letter.failures == nil || e.Reason != schedule.Spilled || f.Class.Objects() {
		return false
	}
	since := letter.failures.since
	mayBeOutage := !letter.lane.queue.LastSuccess().Start.After(since.Add(time.Second)) // it may have begun gradually
	switch {
	case isBacklog && mayBeOutage:
		return true
	case v.RetryAfter > 0:
		return false
	case f.Class == blame.Throttled && letter.lane.keys.hasMoved[letter.key]:
		return v.Ended.Sub(since) < quotaPatience
	}
	return v.Ended.Sub(since) < order.Transient
}

// pause postpones a letter that has failed alone, and is back in the schedule.
func (t keyTurns) pause(l *lane, e *entry, v send.Result) {
	switch failures := t.index.letters[e.Key].failures; {
	case failures == nil:
	case failures.hangs:
		calls := time.Duration(t.sender.Pacer.MostCalls())
		took := v.Ended.Sub(v.Permit.Started)
		l.keys.hangsAt = wait.Latest(l.keys.hangsAt, v.Permit.Started).Add(2 * took / calls)
		l.queue.Postpone(e, l.keys.hangsAt)
	case e.Reason == schedule.Spilled && failures.count > 1:
		l.queue.Postpone(e, v.Ended.Add(t.sender.Waits.After(failures.count-1)))
	}
}
