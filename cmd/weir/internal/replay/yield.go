package replay

import "time"

// trickleInterval is how often a replay that yields sends anyway. So it ends even if the daemon stays behind, and
// notices an endpoint that is down.
const trickleInterval = 5 * time.Second

// yielder decides when a replay pauses for the daemon's traffic. The zero value is ready to use.
type yielder struct {
	attempts  uint64 // at the last call
	trickleAt time.Time
}

// shouldPause takes the state of the daemon, and the number of requests that the replay has begun.
func (y *yielder) shouldPause(behind bool, attempts uint64, now time.Time) bool {
	if attempts > y.attempts {
		y.trickleAt = now.Add(trickleInterval)
	}
	y.attempts = attempts
	return behind && now.Before(y.trickleAt)
}
