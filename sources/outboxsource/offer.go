package outboxsource

import (
	"time"

	"github.com/weir-agent/weir/engine/tracking"
)

// leasesOfPatience is for how many leases a relay's sinks may fail before it first lets a standby try.
const leasesOfPatience = 3

// offers decides when a relay lets a standby take the lease. A standby cannot know that it would do better, so in an
// outage the lease moves back and forth. The wait therefore doubles with each offer, until a sink accepts a row.
type offers struct {
	made    int
	since   time.Time // of the present wait, or zero
	accepts int64     // of all sinks, at the last call
}

// isDue is called at each renewal of a lease, with the progress of the sinks that keep what they accept.
func (o *offers) isDue(sinks []tracking.Progress, isPaused bool, lease time.Duration, now time.Time) bool {
	var accepts int64
	isFailing := false
	for _, s := range sinks {
		accepts += s.Accepts
		isFailing = isFailing || s.Open > 0 && !s.FailingSince.IsZero()
	}
	if accepts != o.accepts {
		*o = offers{accepts: accepts}
		return false
	}
	switch {
	case isPaused || !isFailing:
		o.since = time.Time{}
	case o.since.IsZero():
		o.since = now
	case now.Sub(o.since) >= leasesOfPatience*lease<<min(o.made, 10):
		o.made++
		o.since = now
		return true
	}
	return false
}

// endTerm restarts the wait, but keeps its length.
func (o *offers) endTerm() { o.since = time.Time{} }
