package pace

import "time"

// Rates are the operator's rate limits, per second. Zero is no limit.
type Rates struct {
	Records  int
	Bytes    int // of the payloads
	Requests float64
}

// timerLag is how much of a late start the next request makes up for.
const timerLag = 2 * time.Millisecond

// cost returns for how long a request of that size uses up the strictest limit. A request pays after it has
// started, so one of any size gets through. With a token bucket, small requests would starve the large ones.
func (r Rates) cost(size Size) time.Duration {
	return max(
		timeFor(size.Records, float64(r.Records)),
		timeFor(size.Bytes, float64(r.Bytes)),
		timeFor(1, r.Requests),
	)
}

func timeFor(amount int, perSecond float64) time.Duration {
	if perSecond == 0 {
		return 0
	}
	return time.Duration(float64(amount) / perSecond * float64(time.Second))
}

// nextStart returns when the next request may start, after one that was due at due and asks to start now.
func nextStart(due time.Time, gap time.Duration, now time.Time) time.Time {
	if now.Sub(due) > timerLag {
		due = now
	}
	return due.Add(gap)
}

// ReserveRequest counts an additional request of a call in flight, and returns when that request may start.
func (p *Pace) ReserveRequest(now time.Time) time.Time {
	at := p.rateOpensAt
	p.rateOpensAt = nextStart(at, p.limits.Rates.cost(Size{}), now)
	return at
}
