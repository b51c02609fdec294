package lane

import (
	"time"

	"github.com/weir-agent/weir/drain/internal/blame"
	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/internal/delivery/order"
	"github.com/weir-agent/weir/wab"
)

// A lane that keeps failing retries and probes only a few times a minute. But the answer may concern only its oldest
// records, and a record that arrives meanwhile may be good. So the lane watches the end of the log:
//
//	the lane is                                        it looks every
//	held, and the endpoint was accepting until then    pace.Waits.Least
//	held otherwise                                     order.Transient
//	waiting for Retry-After or a proven quota          never
//	backing off otherwise                              slowLook
//
// If there is a new record, the oldest records are retried first, since the endpoint may have recovered. If they fail
// again, the newest record follows as a probe.

// slowLook keeps the delay of a good record under 30 s. It is no shorter, because a limiter may count each refusal.
const slowLook = 2 * order.Transient

// CallKind returns the kind of the next call other than a probe. A retry of a watch skips the pause of a quota, as a
// probe does. So does a new record of a lane that has been silent for slowLook, because the endpoint may throttle only
// the records of another shard, or those that are parked. skipsAt is when the latter begins, if that is still to come.
func (l *Lane) CallKind(isOnlyShard bool, now time.Time) (kind pace.Kind, skipsAt time.Time) {
	if l.watch.phase == retryOldest {
		return pace.Probe, time.Time{}
	}
	if l.backoff.Active() || l.InFlight() {
		return pace.Delivery, time.Time{}
	}
	if isOnlyCaller := isOnlyShard && l.parked() == 0; isOnlyCaller {
		return pace.Delivery, time.Time{}
	}
	if provenQuota := l.sender.Pacer.HasLowQuota(l.id.Stream) && l.classifier.Reopens(); provenQuota {
		return pace.Delivery, time.Time{}
	}
	if at := l.lastCall.Add(slowLook); at.After(now) {
		return pace.Delivery, at
	}
	return pace.Probe, time.Time{}
}

// watchForNew follows the table after a failure, once the lane's backoff is set.
func (l *Lane) watchForNew(f blame.Failure) {
	w := &l.watch
	if w.phase == retryOldest {
		w.phase = probeNewest
	}
	mayOvertake := l.Rule().Limit(order.Denied) != order.Forever
	// Records that are always throttled also look like a low quota to the pace. A real one accepts them later.
	provenQuota := f.Quota && l.classifier.Reopens()
	switch {
	case !mayOvertake, f.Unsent:
		*w = watch{}
	case l.backoff.Held() && l.classifier.WasAccepting():
		w.lookEvery(min(l.sender.Waits.Least, order.Transient), f.End)
	case l.backoff.Held():
		w.lookEvery(order.Transient, f.End)
	case f.Waits, provenQuota:
		*w = watch{}
	case w.interval != slowLook: // otherwise each retry would put the look off
		w.lookEvery(slowLook, f.End)
	}
}

// Watch takes the next step of the watch of a lane with records. mayProbe is false while the candidates for a probe
// are still being read. It returns when to call it again, or the zero time, and whether it has made a probe due.
func (l *Lane) Watch(endOfLog func() wab.Position, mayProbe bool, now time.Time) (again time.Time, probeIsDue bool) {
	w := &l.watch
	awaitsTurn := l.probe.Waits() && !l.probe.underWay // which can be a whole hold away
	isProbing := l.probe.phase() != NoProbe && !awaitsTurn
	if w.interval == 0 || !l.backoff.Active() || isProbing {
		return time.Time{}, false
	}
	if w.phase == probeNewest && !l.InFlight() && mayProbe {
		w.phase = watching
		probeIsDue = l.probe.newest.Before(w.seen) // otherwise the failure has led to that probe already
		if probeIsDue {
			l.probe.cancel()
			l.probe.TryNewest()
		}
		return w.lookAt, probeIsDue
	}
	if w.lookAt.After(now) {
		return w.lookAt, false
	}
	w.lookAt = now.Add(w.interval)
	w.seen = endOfLog()
	if w.phase == watching && l.probe.newest.Before(w.seen) {
		w.phase = retryOldest
		l.probe.cancel()
		l.backoff.Hurry(now)
	}
	return w.lookAt, false
}
