package daemon

import (
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/cmd/weir/internal/condition"
)

// progressOf gathers the facts that decide the health of a sink, and sets state.LastAccepted.
func (rp *reporter) progressOf(v *delivery, state *admin.SinkState, linger time.Duration, now time.Time,
) condition.Progress {
	accepted := v.LastAccepted()
	state.LastAccepted = timeOrNil(accepted)
	oldest := now.Add(-time.Duration(state.OldestAgeSeconds * float64(time.Second)))
	stillCounts := func(failure time.Time) bool {
		return state.BacklogRecords > 0 && failure.After(accepted) && failure.After(oldest.Add(-ageTolerance))
	}

	v.mu.Lock()
	if !stillCounts(v.firstFailure) {
		v.firstFailure = time.Time{}
		for i := range state.Shards {
			if at := state.Shards[i].Drain.LastErrorTime; at != nil && stillCounts(*at) {
				v.firstFailure = *at
			}
		}
	}
	p := condition.Progress{Linger: linger, TryingSince: v.State().TryingSince, FirstFailure: v.firstFailure}
	v.mu.Unlock()
	requests := v.Stats().Requests
	p.AwaitedSince = requests.AwaitedSince
	p.LastUpload = requests.LastUpload
	p.RateIsSlack = !requests.RateLimited

	switch {
	case p.TryingSince.IsZero(): // the drain has yet to start
		p.TryingSince = now
	case accepted.IsZero() && !p.FirstFailure.IsZero(): // the outage may have begun before a restart
		p.TryingSince, _ = rp.trend.outage(p.TryingSince, oldest, now)
	}
	return p
}

// ageTolerance covers the time between measuring the age of a record and judging it. The first attempt at a record
// can fail sooner than that.
const ageTolerance = 100 * time.Millisecond
