package send

import (
	"github.com/weir-agent/weir/drain/internal/blame"
	"github.com/weir-agent/weir/drain/internal/pace"
)

// Health says how the calls of a lane are doing.
type Health struct {
	State   State
	Trouble Trouble
}

// State is a drain.State that a lane can have. A higher value is worse.
type State uint8

// The states of a lane.
const (
	Idle State = iota
	Delivering
	Retrying
	Held
)

// Trouble says why calls fail. drain.Trouble describes the values.
type Trouble uint8

// The troubles of a lane.
const (
	NoTrouble Trouble = iota
	Unreachable
	Outage
	Throttled
	Denied
	RejectsAll
	BadRecords
	Flaky
)

// HealthOf returns the health of a lane that has records to send.
func HealthOf(backoff *pace.Backoff, trouble Trouble) Health {
	switch {
	case !backoff.Active():
		return Health{Delivering, trouble}
	case backoff.Held() || trouble == RejectsAll:
		return Health{Held, trouble}
	}
	return Health{Retrying, trouble}
}

// TroubleOf names a failure that is put down to cause.
func TroubleOf(f Failure, cause blame.Cause) Trouble {
	switch {
	case cause == blame.Records:
		return BadRecords
	case f.Class == blame.Throttled:
		return Throttled
	case cause == blame.Chance:
		return Flaky
	case f.Class == blame.Denied:
		return Denied
	case f.Unsent:
		return Unreachable
	case f.Class.Objects():
		return RejectsAll
	}
	return Outage
}
