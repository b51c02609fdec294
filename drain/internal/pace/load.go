package pace

import (
	"cmp"
	"time"
)

// Load has the fields of drain.RequestStats with the same names.
type Load struct {
	InFlight, Limit, Maximum int
	AtLimit                  bool
	Recent                   time.Duration
	WaitUntil                time.Time
	AwaitedSince             time.Time
	RateLimited              bool
}

// Load describes the calls of a sink with that many shards.
func (p *Pace) Load(shards int, now time.Time) Load {
	l := Load{InFlight: p.inFlight - len(p.timedOut), Recent: p.usual}
	l.AwaitedSince = p.awaitedSince
	l.RateLimited = p.isRateLimited(now)
	l.Maximum = min(cmp.Or(p.limits.Requests, mostConcurrency), max(shards, 1)*p.limits.RequestsPerShard)
	l.Limit = min(p.concurrency.limit(), l.Maximum)
	// With a fast endpoint, a snapshot often falls between an answer and the next call.
	l.AtLimit = l.InFlight >= l.Limit || now.Sub(p.heldAt) < time.Second
	for _, s := range p.streams {
		if s.quota != nil && s.quota.notBefore.After(now) {
			l.WaitUntil = latest(l.WaitUntil, s.quota.notBefore)
		}
	}
	return l
}

// holdBack notes that a call waits for a place.
func (p *Pace) holdBack(now time.Time) {
	p.heldAt = now
	p.concurrency.input.held(p.started, now)
}
