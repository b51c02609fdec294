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
	p.chargeRate(Size{}, now)
	p.awaitedSince = latest(p.awaitedSince, at)
	return at
}

// rateMemory is for how long the rate limits count as the bottleneck after they have stopped being it.
const rateMemory = 2 * time.Second

// chargeRate makes a request pay. rateUse grows by the time in which the limits hold requests back, and shrinks by the
// time in which they would allow one. So it stays above zero if they are what spaces the requests.
func (p *Pace) chargeRate(size Size, now time.Time) {
	cost := p.limits.Rates.cost(size)
	p.rateUse = min(max(p.rateUse-p.rateUnused(now), -rateMemory)+cost, rateMemory)
	p.rateOpensAt = nextStart(p.rateOpensAt, cost, now)
}

func (p *Pace) rateUnused(now time.Time) time.Duration {
	if p.rateOpensAt.IsZero() {
		return 0
	}
	return max(now.Sub(p.rateOpensAt), 0)
}

// isRateLimited reports whether the rate limits, and not the endpoint or the input, decide the throughput.
func (p *Pace) isRateLimited(now time.Time) bool { return p.rateUse > p.rateUnused(now) }
