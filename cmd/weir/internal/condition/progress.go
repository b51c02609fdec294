package condition

import (
	"slices"
	"time"
)

// The health of a stage follows from two facts: when it last finished some work, and how long its work has waited. Its
// own state only selects the name and the advice of a condition.
//
//	stage      work waits, and                                                  health   level
//	any        none has finished for its stages.Kind.Limit, without a reason    stalled  red
//	delivery   none was accepted or uploaded for badAfter, although one was due stalled  red
//	delivery   none was accepted for failingAfter, and an attempt has failed    failing  yellow
//	delivery   the oldest record has been due for lateAfter                     late     yellow
//	any        otherwise                                                        timely   green
//
// A stages.Watch measures the first row, because spool needs it too, and stalls.go has its words. The other rows judge
// the endpoint, so they leave out the time in which weir itself could not deliver.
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
	// AwaitedSince and LastUpload are those of drain.RequestStats.
	AwaitedSince, LastUpload time.Time
	// RateIsSlack is set if the sink's rate limits would allow more than it sends.
	RateIsSlack bool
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
	if r := s.state.Requests; r.InFlight > 0 && !s.hasFailed() { // a handler may always take longer
		patience = max(patience, 2*seconds(r.RecentSeconds))
	}
	lastProgress := slices.MaxFunc([]time.Time{s.stalledSince(), s.LastUpload}, time.Time.Compare)
	withoutProgress := s.Now.Sub(lastProgress) - s.interruptedSince(lastProgress)
	overdue := s.lag() - s.interruptedSince(s.Now.Add(-s.lag()))
	// A low limit allows pauses of any length, but explains no request that hangs.
	pausedByLimit := len(s.RateLimits) > 0 && !s.hasFailed() && s.unanswered() < patience
	switch {
	case s.state.Balance.Waiting == 0:
		return timely
	case withoutProgress >= patience && !pausedByLimit:
		return stalled
	case s.hasFailed() && s.Now.Sub(s.lastAccepted()) >= failingAfter && !s.isUploading():
		return failing
	case overdue >= lateAfter:
		return late
	}
	return timely
}
