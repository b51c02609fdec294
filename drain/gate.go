package drain

import (
	"time"

	"github.com/weir-agent/weir/internal/flow"
)

// gate decides when a worker may send. It is owned by the worker's loop.
//
// After consecutive failures it backs off and allows one attempt at a time, until one succeeds. It
// leaves the request rate to a rateController, and the number of attempts at once to a flow.Limit.
type gate struct {
	opts      *Options
	pace      rateController
	width     flow.Limit
	failures  int       // consecutive failures
	failedAt  time.Time // last counted failure; attempts started earlier are not counted
	retryAt   time.Time // end of the backoff or hold
	notBefore time.Time // end of a Retry-After delay
	held      bool
}

// outageFailures is how many consecutive failures count as an outage. Delivery ramps up slowly
// after an outage.
const outageFailures = 3

func newGate(o *Options, oneByOne bool, mostInFlight int) gate {
	return gate{
		opts: o, pace: rateController{oneByOne: oneByOne}, width: flow.Limit{Least: o.MaxInFlight, Most: mostInFlight},
	}
}

// limit returns how many attempts may run concurrently.
func (g *gate) limit() int {
	if g.failures > 0 {
		return 1
	}
	return min(g.width.N(), g.pace.limit())
}

// opensAt returns when the next attempt may start.
func (g *gate) opensAt() time.Time {
	at := g.notBefore
	if g.retryAt.After(at) {
		at = g.retryAt
	}
	if g.pace.rate > 0 && g.pace.next.After(at) && g.failures < outageFailures {
		at = g.pace.next
	}
	return at
}

// success records an attempt that delivered at least one record. If it is from the front and ends an
// outage, the rate starts low.
func (g *gate) success(now, started time.Time, requests int, front bool) {
	if g.failures >= outageFailures && front {
		g.pace.startRamp(now, g.opts)
	}
	g.pace.refineCapacity(started, requests, 0)
	g.answered(now)
}

// answered records an attempt that the endpoint coped with, whatever it did with the records.
func (g *gate) answered(now time.Time) {
	g.reopen()
	g.pace.grow(now)
}

// unthrottle lifts the limit on the rate.
func (g *gate) unthrottle() { g.pace = rateController{oneByOne: g.pace.oneByOne} }

// reopen ends a backoff or hold.
func (g *gate) reopen() { g.failures, g.retryAt, g.held = 0, time.Time{}, false }

// failure records an attempt that delivered nothing. Concurrent attempts count as one failure.
func (g *gate) failure(now, started time.Time) {
	if started.Before(g.failedAt) && g.failures > 0 {
		return
	}
	g.width.Failed()
	g.failedAt, g.held = now, false
	g.failures++
	g.retryAt = now.Add(g.opts.backoff(g.failures))
}

// overload records an attempt in which the endpoint throttled some or all requests.
func (g *gate) overload(now, started time.Time, accepted, refused int) {
	if started.Before(g.failedAt) {
		g.pace.refineCapacity(started, accepted, refused)
		return
	}
	g.failure(now, started)
	if accepted > 0 {
		g.failures = 1
	}
	if g.failures < outageFailures { // otherwise the endpoint is down and there is no rate to measure
		g.pace.cut(now, g.opts)
	}
}

// hold marks the shard as held and blocks new attempts for the hold interval.
func (g *gate) hold(now time.Time) {
	g.failures++
	g.failedAt, g.retryAt, g.held = now, now.Add(g.opts.holdWait()), true
}

// wait blocks new attempts for d.
func (g *gate) wait(now time.Time, d time.Duration) {
	if at := now.Add(d); at.After(g.notBefore) {
		g.notBefore = at
	}
}
