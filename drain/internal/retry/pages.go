package retry

import (
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/delivery/threshold"
)

// The store can hold a million waiting letters, and each scheduled one costs about 250 bytes. So a lane keeps only a
// reference to the excess, and reads those letters a page at a time:
//
//	list      holds                   is read
//	due       requeued letters        once the lane has tried the requeued letters in its schedule
//	resting   letters that failed     once the schedule has room and nothing due; it also joins due every hour
//
// Spilled letters are always scheduled, because the shards ask the schedule whether any are left.

const (
	// minScheduledInLane is what a lane may always schedule, so that a failing lane cannot starve the others.
	minScheduledInLane = 128
	// pagesInSchedule is how much larger a full schedule is than what all lanes together read at a time.
	pagesInSchedule = 4
	// longestRest matches the longest time between two attempts at a scheduled letter.
	longestRest = time.Hour
)

// pagedOut is the waiting letters of a lane that are only in the store. A reference may be stale.
type pagedOut struct {
	due, resting refQueue
	restEnds     time.Time
}

// refQueue is a queue in chunks of up to one page, so that it grows and shrinks without copying. No chunk is empty.
type refQueue [][]deadletter.Ref

func (q *refQueue) push(ref deadletter.Ref) {
	last := len(*q) - 1
	if last < 0 || len((*q)[last]) == threshold.ScheduledLetters.Default()/pagesInSchedule {
		*q = append(*q, []deadletter.Ref{ref})
		return
	}
	(*q)[last] = append((*q)[last], ref)
}

// peek returns between 1 and n references from the start of q, which must not be empty.
func (q *refQueue) peek(n int) []deadletter.Ref {
	first := (*q)[0]
	return first[:min(n, len(first))]
}

// drop removes n of the references that peek has returned.
func (q *refQueue) drop(n int) {
	(*q)[0] = (*q)[0][n:]
	if len((*q)[0]) == 0 {
		*q = slices.Delete(*q, 0, 1)
	}
}

// endRest makes the resting letters due if it is their turn. It returns when to call it again, or the zero time.
func (u *pagedOut) endRest(now time.Time) time.Time {
	if len(u.resting) == 0 || len(u.due) > 0 {
		return time.Time{}
	}
	if u.restEnds.After(now) {
		return u.restEnds
	}
	*u = pagedOut{due: u.resting, restEnds: now.Add(longestRest)}
	return time.Time{}
}
