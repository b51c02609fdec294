package drain

import "time"

// backoff returns the delay after the given number of consecutive failures (at least 1):
// exponential backoff with full jitter.
func (o *Options) backoff(failures int) time.Duration {
	limit := o.BackoffMin
	for ; failures > 1 && limit < o.BackoffMax; failures-- {
		limit *= 2
	}
	return time.Duration(o.Jitter() * float64(min(limit, o.BackoffMax)))
}

// holdWait returns the delay before a held shard retries: HoldInterval ± 25%.
func (o *Options) holdWait() time.Duration {
	return time.Duration((0.75 + o.Jitter()/2) * float64(o.HoldInterval))
}
