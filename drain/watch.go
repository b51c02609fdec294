package drain

import (
	"time"

	"github.com/weir-agent/weir/drain/internal/blame"
	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/internal/order"
	"github.com/weir-agent/weir/wab"
)

// A lane that keeps failing retries and probes only a few times a minute. But the answer may concern only its oldest
// records, and a record that arrives meanwhile may be good. So the lane watches the end of the log:
//
//	the lane is                                        it looks every
//	held, and the endpoint was accepting until then    Options.BackoffMin
//	held otherwise                                     order.Transient
//	waiting for Retry-After or a proven quota          never
//	backing off otherwise                              slowLook
//
// If there is a new record, the oldest records are retried first, since the endpoint may have recovered. If they fail
// again, the newest record follows as a probe.

// slowLook keeps the delay of a good record under 30 s. It is no shorter, because a limiter may count each refusal.
const slowLook = 2 * order.Transient

// watch is a lane's search for a new record. Its zero value does not look.
type watch struct {
	interval time.Duration
	lookAt   time.Time
	seen     wab.Position // the end of the log at the last look
	phase    watchPhase
}

type watchPhase uint8

const (
	watching    watchPhase = iota
	retryOldest            // a look has found a new record
	probeNewest            // the oldest records have failed since
)

// kindOf returns the kind of the call for p. A retry of a watch skips the pause of a quota, as a probe does. So does
// a new record of a lane that has been silent for slowLook, because only another shard's records may be throttled.
// skipsAt is when the latter begins, if that is still to come.
func (s *session) kindOf(p *piece, now time.Time) (kind pace.Kind, skipsAt time.Time) {
	l := p.lane
	if l.probe.watch.phase == retryOldest {
		return pace.Probe, time.Time{}
	}
	if l.backoff.Active() || l.calls > 0 || len(s.drain.shards) == 1 {
		return pace.Delivery, time.Time{}
	}
	var hasQuota bool
	s.drain.pacer.with(func(p *pace.Pace) { hasQuota = p.HasLowQuota(l.Stream) })
	switch at := l.lastCall.Add(slowLook); {
	case hasQuota && l.classifier.Reopens():
		return pace.Delivery, time.Time{}
	case at.After(now):
		return pace.Delivery, at
	}
	return pace.Probe, time.Time{}
}

// watchForNew follows the table after a failure, once the lane's backoff is set.
func (s *session) watchForNew(l *lane, f blame.Failure) {
	w := &l.probe.watch
	if w.phase == retryOldest {
		w.phase = probeNewest
	}
	mayOvertake := l.rule.Limit(order.Denied) != order.Forever
	// Records that are always throttled also look like a low quota to the pace. A real one accepts them later.
	provenQuota := f.Quota && l.classifier.Reopens()
	switch {
	case !mayOvertake, f.Unsent:
		*w = watch{}
	case l.backoff.Held() && l.classifier.WasAccepting():
		w.lookEvery(min(s.opts.BackoffMin, order.Transient), f.End)
	case l.backoff.Held():
		w.lookEvery(order.Transient, f.End)
	case f.Waits, provenQuota:
		*w = watch{}
	case w.interval != slowLook: // otherwise each retry would put the look off
		w.lookEvery(slowLook, f.End)
	}
}

func (w *watch) lookEvery(interval time.Duration, now time.Time) {
	w.interval = interval
	w.lookAt = now.Add(interval)
}

// lookForNew takes the next step of a watch. It returns when to call it again, or the zero time.
func (s *session) lookForNew(l *lane, now time.Time) time.Time {
	w := &l.probe.watch
	if w.interval == 0 || !l.backoff.Active() || l.pieces == 0 {
		return time.Time{}
	}
	if w.phase == probeNewest && l.calls == 0 && !s.scan.isReading() {
		w.phase = watching
		if l.probe.newest.Before(w.seen) { // otherwise the failure has led to that probe already
			l.cancelProbe()
			l.probe.TryNewest()
			s.loadProbe(l)
		}
		return w.lookAt
	}
	if w.lookAt.After(now) {
		return w.lookAt
	}
	w.lookAt = now.Add(w.interval)
	w.seen = s.shard.origin.layout().end()
	if w.phase == watching && l.probe.newest.Before(w.seen) {
		w.phase = retryOldest
		l.cancelProbe()
		l.backoff.Hurry(now)
	}
	return w.lookAt
}
