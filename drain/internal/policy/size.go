package policy

import (
	"math"
	"time"
)

// Size is the size of a request, or a limit on it. A request always has at least one record.
type Size struct {
	Records int
	Bytes   int // of the payloads
}

// sizing is what a shard has learned about the size of its requests.
type sizing struct {
	// window limits the records of a request after a run of bad ones, and doubles with each accepted
	// request. 0 is no limit.
	window int
	// limit is the size that the endpoint accepted after it refused twice as much, or zero.
	limit    Size
	largerAt time.Time     // when to try twice the limit
	pause    time.Duration // before largerAt; it doubles up to Memory
}

// Size returns the limit for a request that is cut now. Its fields are math.MaxInt if there is none.
func (s State) Size(now time.Time) Size {
	size := Size{math.MaxInt, math.MaxInt}
	if s.limit != (Size{}) {
		size = s.limit
		if !now.Before(s.largerAt) {
			size = Size{2 * size.Records, 2 * size.Bytes}
		}
	}
	switch {
	case !s.OneByOne && s.window > 0:
		size.Records = min(size.Records, s.window)
	case s.OneByOne && s.Run > 0 && s.Credit > 0:
		size.Records = s.Credit
	case s.OneByOne && s.Streak > int(samples*s.Noise) && (s.Credit == 0 || s.Streak > tries):
		size.Records = 1
	}
	return size
}

// Limit returns the size that the endpoint is known to accept, or zero if it has refused none.
func (s State) Limit() Size { return s.limit }

// ForLetters returns s as the state of the dead letters, which begin with one record a request.
func (s State) ForLetters() State {
	s.Letters, s.window = true, 1
	s.Order = Any // they have lost their place already
	return s
}

func (z sizing) exceeds(size Size) bool {
	return z.limit != (Size{}) && (size.Records > z.limit.Records || size.Bytes > z.limit.Bytes)
}

func (z sizing) refused(now time.Time) sizing {
	if !now.Before(z.largerAt) { // requests that were in flight together count once
		z.pause = min(max(2*z.pause, time.Second), Memory)
		z.largerAt = now.Add(z.pause)
	}
	return z
}

func (z sizing) accepted(o Outcome) sizing {
	if z.window *= 2; z.window > math.MaxInt32/2 {
		z.window = 0
	}
	switch {
	case o.Fits != (Size{}) && !z.exceeds(o.Fits):
		z.limit = o.Fits
	case z.exceeds(o.Size) && o.Failed == 0:
		z.limit, z.pause = Size{max(z.limit.Records, o.Size.Records), max(z.limit.Bytes, o.Size.Bytes)}, 0
	case o.History.Last == Failed: // requests of this size fail too, so the size may not be the cause
		z.largerAt, z.pause = o.End, 0
	}
	return z
}
