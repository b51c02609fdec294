package weidasink

import (
	"context"
	"slices"
	"time"

	"github.com/weir-agent/weir/internal/base/beat"
	"github.com/weir-agent/weir/sinks"
)

// warnEvery limits the warnings about a receiver that keeps failing and recovering.
const warnEvery = time.Minute

// shownState combines what is known of the receiver's link, answers and speed. isChecked says that a new link gets a
// health check.
func (r *receiver) shownState(isChecked bool, now time.Time) state {
	switch {
	case !r.isLinked && r.dial.isRefused:
		return refused
	case !r.isLinked && r.lastError != "":
		return down
	case !r.isLinked:
		return connecting
	case r.isRedundant():
		return reachable
	case r.state != reachable:
		return r.state
	case isChecked && !r.hasAnswered:
		return connecting
	case r.speed.lags(now):
		return lagging
	}
	return reachable
}

func (all *receivers) describeLocked(r *receiver, now time.Time) sinks.Receiver {
	described := sinks.Receiver{
		URL:         r.url,
		State:       r.shownState(len(all.listed) > 1, now).String(),
		Home:        all.home.isUsed && all.home.current == r,
		LastError:   r.lastError,
		LastErrorAt: r.lastErrorAt,
	}
	described.Preferred = all.home.isUsed && all.home.ranked[0] == r
	if described.Home {
		described.Displaced = all.home.whyDisplaced(now)
	}
	return described
}

// describe implements sinks.Abilities.Receivers.
func (all *receivers) describe() (described []sinks.Receiver) {
	all.mu.Lock()
	defer all.mu.Unlock()
	now := time.Now()
	all.observeLocked(now)
	for _, r := range all.listed {
		described = append(described, all.describeLocked(r, now))
	}
	return described
}

// changes returns the receivers that have become unusable or have recovered since the last call. A link that is restored
// at the first attempt is no change, and Sink.finish logs a full receiver.
func (all *receivers) changes(now time.Time) (failed, recovered []sinks.Receiver) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, r := range all.listed {
		cannotConnect := !r.isLinked && !r.dial.failedAt.IsZero()
		failsRequests := r.isUsable() && r.state != reachable && r.state != full
		switch {
		case r.isLoggedAsFailed && r.shownState(true, now) == reachable:
			r.isLoggedAsFailed = false
			recovered = append(recovered, all.describeLocked(r, now))
		case r.isLoggedAsFailed || now.Sub(r.warnedAt) < warnEvery:
		case cannotConnect || failsRequests:
			r.isLoggedAsFailed = true
			r.warnedAt = now
			failed = append(failed, all.describeLocked(r, now))
		}
	}
	return failed, recovered
}

func (s *Sink) logChanges() {
	log := s.log.Load()
	if log == nil {
		return
	}
	failed, recovered := s.receivers.changes(time.Now())
	for _, r := range failed {
		log.Warn("a receiver cannot be used", "url", r.URL, "state", r.State, "reason", r.LastError)
	}
	for _, r := range recovered {
		log.Info("a receiver is reachable again", "url", r.URL)
	}
}

// awaitReceivers implements sinks.Abilities.AwaitReceivers.
func (s *Sink) awaitReceivers(ctx context.Context) {
	const poll = 20 * time.Millisecond
	isConnecting := func(r sinks.Receiver) bool { return r.State == connecting.String() }
	for slices.ContainsFunc(s.receivers.describe(), isConnecting) && beat.Sleep(ctx, poll) {
		_ = s.connect(ctx) // the table has the error of each address
	}
}
