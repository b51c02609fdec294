package pace

import (
	"math"
	"time"
)

// Size is the size of a request, or a limit on it. A request always has at least one record.
type Size struct {
	Records int
	Bytes   int // of the payloads
}

func (s Size) exceeds(limit Size) bool { return s.Records > limit.Records || s.Bytes > limit.Bytes }

func (s Size) half() Size { return Size{s.Records / 2, s.Bytes / 2} }

// sizing finds how large a request may be. After a limit is set, twice as much is tried from time to
// time, until requests are as large as they were.
type sizing struct {
	limit    Size // for new requests; zero if there is none
	proven   Size // less than limit while that is on trial
	original int  // the records of the largest request that was too large
	growAt   time.Time
	pause    time.Duration // before growAt; it doubles with each trial that fails
	late     Size          // of a request that timed out, until one as large is accepted
}

const (
	shortestSizePause = time.Second
	longestSizePause  = time.Minute
)

// Size returns the limit for a request. Its fields are math.MaxInt if there is none.
func (p *Pace) Size() Size {
	if !p.size.limited() {
		return Size{math.MaxInt, math.MaxInt}
	}
	return p.size.limit
}

// ProvenSize returns the size that the endpoint is known to accept, or zero if it has refused none.
func (p *Pace) ProvenSize() Size { return p.size.proven }

// Fits notes that the endpoint accepted both halves of a request that it had refused. half is the larger.
func (p *Pace) Fits(half Size, now time.Time) {
	if p.size.shrink(half) {
		p.size.growAt = now.Add(p.size.pause)
	}
}

// Shrink limits requests to size for a moment.
func (p *Pace) Shrink(size Size, now time.Time) {
	if p.size.shrink(size) {
		p.size.growAt = now.Add(shortestSizePause / 4)
	}
}

// DoubtSize has a larger size tried at once, because the failures that led to the limit may have been random.
func (p *Pace) DoubtSize() {
	p.size.growAt = time.Time{}
	p.size.pause = 0
}

// Oversized notes a failed request, and reports whether its size explains that. It should then be cut
// again and sent.
func (p *Pace) Oversized(size Size, now time.Time) bool {
	z := &p.size
	if !z.limited() || size.Records == 1 || !size.exceeds(z.proven) {
		return false
	}
	if z.limit != z.proven {
		z.limit = z.proven
		z.pause = min(max(2*z.pause, shortestSizePause), longestSizePause)
		z.growAt = now.Add(z.pause)
	}
	return true
}

func (z *sizing) limited() bool { return z.limit != Size{} }

// shrink lowers the limit to size, and reports whether that is lower.
func (z *sizing) shrink(size Size) bool {
	if z.limited() && size.exceeds(z.limit) {
		return false
	}
	size.Bytes = max(size.Bytes, 1)
	z.limit = size
	z.proven = size
	z.original = max(z.original, 2*size.Records-1)
	return true
}

// timedOut halves the size from the second timeout on. After a single one, the endpoint may well have
// the request, and recognizes it best if it comes again as it was.
func (z *sizing) timedOut(size Size) {
	if size.Records == 1 {
		return
	}
	if z.late != (Size{}) || z.limited() {
		z.shrink(size.half())
	}
	z.late = size
}

// accepted notes an accepted request. timeToSpare says that twice as much would not time out.
func (z *sizing) accepted(size Size, timeToSpare bool, now time.Time) {
	if size.exceeds(z.late.half()) {
		z.late = Size{}
	}
	if !z.limited() || !size.exceeds(z.limit.half()) {
		return // it says nothing about the limit
	}
	if z.limit != z.proven {
		z.proven = Size{max(z.proven.Records, size.Records), max(z.proven.Bytes, size.Bytes)}
		z.limit = z.proven
		z.pause = 0
	}
	if !timeToSpare || now.Before(z.growAt) {
		return
	}
	if size.Records > 1 && size.Records >= z.original {
		*z = sizing{}
		return
	}
	z.limit = Size{2 * z.proven.Records, 2 * z.proven.Bytes}
}
