package drain

import "time"

// gate decides when a worker may send. It is owned by the worker's loop.
//
// After consecutive failures it backs off and allows one attempt at a time, until one succeeds. It
// leaves the request rate to a rateController.
type gate struct {
	opts      *Options
	pace      rateController
	failures  int       // consecutive failures
	failedAt  time.Time // last counted failure; attempts started earlier are not counted
	retryAt   time.Time // end of the backoff
	notBefore time.Time // end of a Retry-After delay or a hold
	held      bool
}

// outageFailures is how many consecutive failures count as an outage. Delivery ramps up slowly
// after an outage.
const outageFailures = 3

func newGate(o *Options, oneByOne bool) gate {
	return gate{opts: o, pace: rateController{oneByOne: oneByOne}}
}

// limit returns how many attempts may run concurrently.
func (g *gate) limit() int {
	if g.failures > 0 {
		return 1
	}
	return min(g.opts.MaxInFlight, g.pace.limit())
}

// opensAt returns when the next attempt may start.
func (g *gate) opensAt() time.Time {
	at := g.notBefore
	if g.retryAt.After(at) {
		at = g.retryAt
	}
	if g.pace.rate > 0 && g.pace.next.After(at) {
		at = g.pace.next
	}
	return at
}

// success records an attempt that delivered at least one record, and reports whether the endpoint
// had been failing.
func (g *gate) success(now, started time.Time, requests int) (recovered bool) {
	recovered = g.failures > 0
	if g.failures >= outageFailures {
		g.pace.startRamp(now, g.opts)
	}
	if g.held {
		g.held, g.notBefore = false, time.Time{}
	}
	g.failures, g.retryAt = 0, time.Time{}
	g.pace.refineCapacity(started, requests, 0)
	g.pace.grow(now)
	return recovered
}

// failure records an attempt that delivered nothing. Concurrent attempts count as one failure.
func (g *gate) failure(now, started time.Time) {
	if started.Before(g.failedAt) {
		return
	}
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

// hold marks the shard as held and blocks new attempts for the given time.
func (g *gate) hold(now time.Time, wait time.Duration) {
	g.failures++
	g.failedAt, g.held = now, true
	g.wait(now, wait)
}

// wait blocks new attempts for d.
func (g *gate) wait(now time.Time, d time.Duration) {
	if at := now.Add(d); at.After(g.notBefore) {
		g.notBefore = at
	}
}
