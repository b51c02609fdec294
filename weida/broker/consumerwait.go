package broker

import (
	"cmp"
	"time"

	"github.com/weir-agent/weir/internal/base/beat"
	"github.com/weir-agent/weir/internal/base/stages"
)

// consumerWait finds out, at each look of the watch, whether the queue waits for its consumers. It does so in three
// cases:
//
//   - A subscription owes a report. Each is followed by itself, so that a busy consumer hides no hung one.
//   - Messages are ready, and every subscription is silent or without credit.
//   - Messages wait, the last consumer has crashed or timed out, and no message was settled since. So a consumer that
//     crashes after each restart does not end the wait. A queue whose consumers have left in good order, or that never
//     had one, has none on purpose.
//
// It measures time in looks, as the watch does, and so adds nothing to the path of a message.
type consumerWait struct {
	looks uint64
	debts map[Key]debt
	// since is the look at which the present wait began, or 0 if there is none.
	since uint64
	// usual is about the longest that one of the last few reports has taken, in looks.
	usual uint64
	// longest is the most that a report has taken in this period of rememberedFor, and in the one before.
	longest [2]uint64
	// lostLast is set if the last consumer has crashed. settledThen is Totals.Settled at that time.
	lostLast    bool
	settledThen uint64
}

const (
	// A long job raises the time that a handler may take for at least rememberedFor. Beyond maxRemembered, it may just
	// as well have been a hang.
	rememberedFor = 7 * 24 * time.Hour
	maxRemembered = time.Hour
)

// lastHasLeft notes that the queue has no subscription any more. settled is Totals.Settled.
func (w *consumerWait) lastHasLeft(hasCrashed bool, settled uint64) {
	w.lostLast = hasCrashed
	w.settledThen = settled
}

// debt is a report that a subscription owes.
type debt struct {
	since   uint64 // the look that found it
	reports uint64 // of the subscription, at that look
}

// look returns the work of the stage, and the consumer that has owed a report for longest, or 0. subs has the
// subscriptions to follow, and settled is Totals.Settled.
func (w *consumerWait) look(q *Queue, subs []*subscription, settled uint64) (work stages.Work, slowest ConsumerID) {
	w.looks++
	if w.looks%uint64(rememberedFor/beat.Interval) == 0 {
		w.longest = [2]uint64{0, w.longest[0]}
	}
	if settled != w.settledThen {
		w.lostLast = false
	}
	hasHeard := w.updateDebts(subs)
	oldest := uint64(0)
	for key, d := range w.debts {
		if oldest == 0 || d.since < oldest {
			oldest = d.since
			slowest = key.Consumer
		}
	}
	hasUndelivered := q.count[ready]+q.count[due]+q.count[delayed]+q.cold > 0
	nobodyIsLeft := w.lostLast && len(q.subs) == 0 && hasUndelivered
	awaitsRecovery := w.lostLast && (nobodyIsLeft || oldest > 0 || q.count[delayed] > 0)
	followsAll := len(subs) == len(q.subs)
	switch {
	case awaitsRecovery:
		w.since = cmp.Or(w.since, w.looks)
	case oldest > 0:
		w.since = oldest
	case !followsAll || !nobodyAsks(q):
		w.since = 0
	case w.since == 0 || hasHeard: // otherwise the wait goes on, as when a frozen consumer's link times out
		w.since = w.looks
	}
	work = stages.Work{Waiting: w.since > 0, Finished: w.since}
	if !nobodyIsLeft {
		work.Linger = max(0, w.allowedTime(q)-stages.Consumer.Limit())
	}
	return work, slowest
}

// allowedTime is what a handler may take: the queue's setting, or twice as long as it has taken before.
func (w *consumerWait) allowedTime(q *Queue) time.Duration {
	occasional := min(time.Duration(max(w.longest[0], w.longest[1]))*beat.Interval, maxRemembered)
	return max(q.config.SettleTimeout, 2*time.Duration(w.usual)*beat.Interval, 2*occasional)
}

// updateDebts reports whether a subscription has paid a debt since the last look.
func (w *consumerWait) updateDebts(subs []*subscription) (hasHeard bool) {
	debts := map[Key]debt{}
	for _, s := range subs {
		d, owed := w.debts[s.key]
		paid := owed && s.reports != d.reports
		if paid {
			hasHeard = true
			w.usual = max(w.looks-d.since, w.usual*3/4)
			w.longest[0] = max(w.looks-d.since, w.longest[0])
		}
		if !owed || paid {
			d = debt{since: w.looks, reports: s.reports}
		}
		if owes := len(s.unsettled) > 0 || s.standing == suspended; owes {
			debts[s.key] = d
		}
	}
	w.debts = debts
	return hasHeard
}

// nobodyAsks reports whether messages are ready, and each of the queue's subscriptions is silent or without credit.
func nobodyAsks(q *Queue) bool {
	if q.count[ready]+q.count[due]+q.cold == 0 || len(q.subs) == 0 {
		return false
	}
	for _, s := range q.subs {
		if !s.silent && s.delivered < s.limit {
			return false
		}
	}
	return true
}
