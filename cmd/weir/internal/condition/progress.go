package condition

import (
	"slices"
	"time"
)

// The health of delivery follows from two facts: when the endpoint last accepted a record, and how old the oldest
// waiting record is. The drain's state only selects the name and the advice of a condition.
//
//	records wait, and                                               health   level
//	none was accepted for badAfter, although one was due            stalled  red
//	none was accepted for failingAfter, and an attempt has failed   failing  yellow
//	the oldest has been due for lateAfter                           late     yellow
//	otherwise                                                       timely   green
type health uint8

const (
	timely health = iota
	late
	failing
	stalled
)

const (
	failingAfter = 2 * time.Second
	lateAfter    = 15 * time.Second
	// quotaWindow is added to badAfter for an endpoint that throttles, since many quotas refill once a minute.
	quotaWindow = time.Minute
)

// Progress is what the health of a sink depends on, besides its status.
type Progress struct {
	// Linger is how long a record may wait before it is due.
	Linger time.Duration
	// TryingSince is when delivery was started or resumed.
	TryingSince time.Time
	// FirstFailure is the first failed attempt at the waiting records since the last accepted one, or zero.
	FirstFailure time.Time
}

func (s sinkJudge) age() time.Duration { return seconds(s.state.OldestAgeSeconds) }

// lag returns how long the oldest waiting record has been due.
func (s sinkJudge) lag() time.Duration { return s.age() - s.Linger }

func (s sinkJudge) hasFailed() bool { return !s.FirstFailure.IsZero() }

func (s sinkJudge) lastAccepted() time.Time {
	if s.state.LastAccepted == nil {
		return time.Time{}
	}
	return *s.state.LastAccepted
}

// stalledSince returns since when a record has been due while none was accepted.
func (s sinkJudge) stalledSince() time.Time {
	due := s.Now.Add(-s.lag())
	if s.hasFailed() && s.FirstFailure.Before(due) { // a full batch does not linger
		due = s.FirstFailure
	}
	return slices.MaxFunc([]time.Time{due, s.lastAccepted(), s.TryingSince}, time.Time.Compare)
}

func (s sinkJudge) health(throttled bool) health {
	patience := badAfter
	backlogHasMoved := s.Now.Sub(s.lastAccepted()) < s.age() // unlike in an outage that answers 503
	if throttled && backlogHasMoved {
		patience += quotaWindow
	}
	pausedByLimit := len(s.RateLimits) > 0 && !s.hasFailed() // a low limit allows pauses of any length
	switch {
	case s.state.Balance.Waiting == 0:
		return timely
	case s.Now.Sub(s.stalledSince()) >= patience && !pausedByLimit:
		return stalled
	case s.hasFailed() && s.Now.Sub(s.lastAccepted()) >= failingAfter:
		return failing
	case s.lag() >= lateAfter:
		return late
	}
	return timely
}
