package pace

import "time"

// cooldown is the time after a failed experiment in which it is not repeated. Each is four times as long as the one
// before it, until the longest has passed without another.
type cooldown struct {
	shortest, longest time.Duration

	length time.Duration
	until  time.Time
}

func (c *cooldown) begin(now time.Time) {
	if !c.isRecent(now) {
		c.length = 0
	}
	c.length = min(max(4*c.length, c.shortest), c.longest)
	c.until = now.Add(c.length)
}

func (c *cooldown) isRecent(now time.Time) bool { return now.Sub(c.until) <= c.longest }

func (c *cooldown) active(now time.Time) bool { return now.Before(c.until) }

// ceiling keeps the concurrency for a while at what it was before a rise that did harm.
type ceiling struct {
	cooldown cooldown
	calls    float64
}

func (c *ceiling) set(calls float64, now time.Time) {
	c.calls = calls
	c.cooldown.begin(now)
}

func (c *ceiling) limit(calls float64, now time.Time) float64 {
	if c.cooldown.active(now) {
		return min(calls, c.calls)
	}
	return calls
}
