package drain

import (
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
)

// The store can hold a million waiting letters, and each scheduled one costs about 250 bytes. So a lane keeps only a
// reference to the excess, and reads those letters a page at a time:
//
//	list      holds                   is read
//	due       requeued letters        once the lane has tried the requeued letters in its schedule
//	resting   letters that failed     once the schedule has room and nothing due; it also joins due every hour
//
// Deferred letters are always scheduled, because the shards ask the schedule whether any are left.

const (
	// maxScheduled is the number of letters at which the schedule is full.
	maxScheduled = 32 << 10
	// minScheduledInLane is what a lane may always schedule, so that a failing lane cannot starve the others.
	minScheduledInLane = 128
	// pagesInSchedule is how much larger a full schedule is than what all lanes together read at a time.
	pagesInSchedule = 4
	// longestRest matches the longest time between two attempts at a scheduled letter.
	longestRest = time.Hour
)

// unscheduled is the waiting letters of a lane that are only in the store. A reference may be stale.
type unscheduled struct {
	due, resting refQueue
	restEnds     time.Time
}

// refQueue is a queue in chunks of up to one page, so that it grows and shrinks without copying. No chunk is empty.
type refQueue [][]deadletter.Ref

func (q *refQueue) push(ref deadletter.Ref) {
	last := len(*q) - 1
	if last < 0 || len((*q)[last]) == maxScheduled/pagesInSchedule {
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
func (u *unscheduled) endRest(now time.Time) time.Time {
	if len(u.resting) == 0 || len(u.due) > 0 {
		return time.Time{}
	}
	if u.restEnds.After(now) {
		return u.restEnds
	}
	*u = unscheduled{due: u.resting, restEnds: now.Add(longestRest)}
	return time.Time{}
}

// roomLocked returns how many more letters l may schedule. It is negative if there are too many.
func (p *parking) roomLocked(l *parkedLane) int {
	inLane := l.queue.Len() - l.queue.Spilled()
	return max(p.capacity-len(p.letters), minScheduledInLane-inLane)
}

// evictLocked takes a letter that has just failed out of the schedule, if that is too full.
func (p *parking) evictLocked(l *parkedLane, e *entry) {
	holdsBackKey := p.letters[e.Key].key != 0
	if holdsBackKey || p.roomLocked(l) >= 0 || !l.queue.Evict(e) {
		return
	}
	delete(p.letters, e.Key)
	l.unscheduled.resting.push(e.Key)
}

// nextPageLocked returns the list from which l should read now and how many letters, or nil.
func (p *parking) nextPageLocked(l *parkedLane, now time.Time) (list *refQueue, letters int) {
	u := &l.unscheduled
	due, waiting := l.queue.Due()
	hasUntried := waiting && due.IsZero()
	hasDue := waiting && !due.After(now)
	isIdle := l.calls == 0 && !hasDue
	mustShrink := hasDue && p.roomLocked(l) < 0 // those letters will be delivered or evicted
	letters = max(p.capacity/pagesInSchedule/len(p.lanes), minScheduledInLane)
	switch {
	case len(u.due) > 0 && !hasUntried && !mustShrink:
		return &u.due, letters
	case len(u.resting) > 0 && isIdle && p.roomLocked(l) > 0:
		return &u.resting, min(letters, p.roomLocked(l))
	}
	return nil, 0
}

// readPage moves up to n letters from the start of list into the schedule and the cache, unless another job is running.
func (r *retrier) readPage(l *parkedLane, list *refQueue, n int) {
	if r.disk.busy {
		return
	}
	refs, share := list.peek(n), r.cacheBytes()
	var letters []*deadletter.Letter
	r.job(func() (err error) {
		letters, err = r.drain.dead.ReadWaiting(refs, share)
		return err
	}, func(err error, now time.Time) {
		list.drop(len(letters))
		l.cache = make(map[deadletter.Ref]*deadletter.Letter, len(letters))
		for i, letter := range letters {
			if letter == nil { // it has left the store, or cannot be read at present
				r.scanLater(now)
				continue
			}
			if _, known := r.parking.letters[refs[i]]; known {
				continue
			}
			l.cache[refs[i]] = letter
			r.parking.scheduleLocked(l, waitingOf(letter, l.rule, now))
		}
		if err != nil {
			l.restUntil = now.Add(readRetryDelay)
		}
	})
}
