package drain

import (
	"math"
	"time"
)

// rateController estimates the request rate that the endpoint can sustain. The rate is unlimited
// until the endpoint throttles (429, 503) or has an outage. It then starts low and grows
// exponentially (the ramp) until the endpoint throttles again. After that it follows additive
// increase, multiplicative decrease: each cut lowers the rate by a tenth, and it recovers over
// recoveryTime.
type rateController struct {
	oneByOne bool          // each request carries one record
	rate     float64       // requests per second; 0 means unlimited
	slope    float64       // rate increase per second; 0 during a ramp, which uses rampGrowth
	capacity float64       // sustainable rate, as estimated from the last cut
	grownAt  time.Time     // when rate last grew
	next     time.Time     // when the next request may start
	interval time.Duration // from the last request to next; timers on a busy machine lag by part of it
	idle     bool          // the last request did not wait for next, so rate is not the bottleneck

	accepted int // successful attempts in this ramp

	cutAt                time.Time // when the rate was last cut
	rateAtCut            float64   // the rate just before that cut
	minCapacity          float64   // lower bound for capacity
	responses, successes int       // responses to requests that were in flight at the cut
}

const (
	// rampGrowth is the relative rate increase per second during a ramp.
	rampGrowth = 0.9
	// rampAttempts is the concurrency limit at the start of a ramp. Later in the ramp, one attempt
	// is allowed for every rampAttempts successes.
	rampAttempts = 8
	// recoveryTime is how long the rate takes after a cut to reach nearCapacity times the estimated
	// capacity. From there it grows by the fraction probeGrowth in the first second, and that
	// growth accelerates by probeAccel each second.
	recoveryTime = 4 * time.Second
	nearCapacity = 0.95
	probeGrowth  = 0.004
	probeAccel   = 0.25
	// The fraction of the rate that remains after a cut: for the first cut after a ramp, for a cut
	// within repeatCutWindow of the previous one, and for any other.
	firstCut, repeatCut, normalCut = 0.3, 0.7, 0.9

	repeatCutWindow = 1500 * time.Millisecond
	// maxRampStep caps the elapsed time that one success is credited with during a ramp.
	maxRampStep = 500 * time.Millisecond
	// minRateFraction is the minimum rate, as a fraction of the initial rate.
	minRateFraction = 0.02
)

// initialRate returns the rate at the start of a ramp: one request per 2.5 × BackoffMin, or five if
// each request carries one record.
func (c *rateController) initialRate(o *Options) float64 {
	rate := 1 / max(2.5*o.BackoffMin.Seconds(), 1e-9)
	if c.oneByOne {
		rate *= 5
	}
	return rate
}

// startRamp lowers the rate to at most initialRate and begins exponential growth.
func (c *rateController) startRamp(now time.Time, o *Options) {
	start := c.initialRate(o)
	if c.rate == 0 || c.rate > start {
		c.rate = start
	}
	c.accepted = 0
	c.slope, c.grownAt, c.next = 0, now, now.Add(time.Duration(float64(time.Second)/c.rate))
}

// limit returns how many attempts may run concurrently. During a ramp the limit grows with the
// number of successes, because most requests in flight are refused once the rate overshoots.
func (c *rateController) limit() int {
	if c.rate == 0 || c.slope != 0 {
		return math.MaxInt
	}
	return max(rampAttempts, c.accepted/rampAttempts)
}

// send records the start of n requests.
func (c *rateController) send(now time.Time, n int) {
	if c.rate == 0 {
		return
	}
	from := c.next
	// In an outage the backoff paces requests instead. They must not add up to a debt that outlasts it.
	if c.idle = now.Sub(from) > max(time.Millisecond, c.interval/4); c.idle || from.After(now) {
		from = now
	}
	c.interval = time.Duration(float64(n) / c.rate * float64(time.Second))
	c.next = from.Add(c.interval)
}

// grow raises the rate after a success.
func (c *rateController) grow(now time.Time) {
	if c.rate == 0 {
		return
	}
	took := now.Sub(c.grownAt)
	c.grownAt = now
	switch {
	case c.slope == 0:
		c.accepted++
		if !c.idle {
			c.rate *= 1 + rampGrowth*min(took, maxRampStep).Seconds()
		}
	case c.idle:
	case c.rate < nearCapacity*c.capacity:
		c.rate += c.slope * min(took, recoveryTime).Seconds()
		if c.rate >= nearCapacity*c.capacity {
			c.rate, c.slope = nearCapacity*c.capacity, probeGrowth*c.capacity
		}
	default:
		seconds := min(took, recoveryTime).Seconds()
		c.rate += c.slope * seconds
		c.slope *= 1 + probeAccel*seconds
	}
}

// cut lowers the rate after the endpoint throttled a request.
func (c *rateController) cut(now time.Time, o *Options) {
	if c.rate == 0 {
		c.startRamp(now, o)
		return
	}
	left := normalCut
	c.rateAtCut, c.minCapacity = c.rate, repeatCut*c.rate
	switch {
	case c.slope == 0:
		left, c.minCapacity = firstCut, firstCut*c.rate
	case now.Sub(c.cutAt) < repeatCutWindow:
		left = repeatCut
	}
	c.capacity, c.responses, c.successes = c.rate, 0, 0
	c.slope = c.rate * (nearCapacity - left) / recoveryTime.Seconds()
	c.rate = max(c.rate*left, minRateFraction*c.initialRate(o))
	c.cutAt, c.grownAt = now, now
}

// refineCapacity updates the capacity estimate from responses to requests that were in flight at
// the last cut. An endpoint that allows bursts throttles only when its allowance is spent, and by
// then the rate may be far above what it can sustain. The fraction of these requests that it
// accepts measures the overshoot.
func (c *rateController) refineCapacity(started time.Time, accepted, refused int) {
	if !started.Before(c.cutAt) {
		return
	}
	c.successes += accepted
	c.responses += accepted + refused
	c.capacity = max(c.rateAtCut*float64(c.successes+1)/float64(c.responses+1), c.minCapacity)
	c.rate = min(c.rate, normalCut*c.capacity)
	c.slope = (nearCapacity*c.capacity - c.rate) / recoveryTime.Seconds()
}
