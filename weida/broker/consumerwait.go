package broker

import (
	"time"

	"github.com/weir-agent/weir/internal/base/beat"
	"github.com/weir-agent/weir/internal/base/stages"
)

// consumerWait finds out, at each look of the watch, whether the queue waits for its consumers. It does so in three
// cases:
//
//   - A subscription owes a report. Each is followed by itself, so that a busy consumer hides no hung one.
//   - Messages are ready, and every subscription is silent or without credit.
//   - Messages are ready, and the last consumer has crashed or timed out. A queue whose consumers have left in good
//     order, or that never had one, has none on purpose.
//
// It measures time in looks, as the watch does, and so adds nothing to the path of a message.
type consumerWait struct {
	looks uint64
	debts map[Key]debt
	// since is the look at which the present wait began, or 0 if there is none.
	since uint64
	// usual is about the longest that a report has lately taken, in looks.
	usual uint64
	// lostLast is set if the subscription that ended last was cut off.
	lostLast bool
}

// debt is a report that a subscription owes.
type debt struct {
	since   uint64 // the look that found it
	reports uint64 // of the subscription, at that look
}

// look returns the work of the stage, and the consumer that has owed a report for longest, or 0.
func (w *consumerWait) look(q *Queue) (work stages.Work, slowest ConsumerID) {
	w.looks++
	hasHeard := w.updateDebts(q.subs)
	oldest := uint64(0)
	for key, d := range w.debts {
		if oldest == 0 || d.since < oldest {
			oldest = d.since
			slowest = key.Consumer
		}
	}
	switch {
	case oldest > 0:
		w.since = oldest
	case !w.nobodyTakes(q):
		w.since = 0
	case w.since == 0 || hasHeard: // otherwise the wait goes on, as when a frozen consumer's link times out
		w.since = w.looks
	}
	// A handler may take as long as the queue's setting allows, or twice as long as it has lately taken.
	allowed := max(q.config.SettleTimeout, 2*time.Duration(w.usual)*beat.Interval)
	linger := max(0, allowed-stages.Consumer.Limit())
	return stages.Work{Waiting: w.since > 0, Finished: w.since, Linger: linger}, slowest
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

func (w *consumerWait) nobodyTakes(q *Queue) bool {
	if q.count[ready]+q.count[due]+q.cold == 0 {
		return false
	}
	if len(q.subs) == 0 {
		return w.lostLast
	}
	for _, s := range q.subs {
		if !s.silent && s.delivered < s.limit {
			return false
		}
	}
	return true
}
