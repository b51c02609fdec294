package redial

import "time"

const (
	maxPatience = 8 * time.Second
	// patienceLasts is how long a peer must have responded promptly before its silences are forgotten.
	patienceLasts = 20 * time.Second
)

// patience tells a slow peer from a dead one by its past. A peer that keeps answering after a silence is overloaded,
// and new connections would only add to its load. A single silence proves nothing: it may have been a pause of the
// process, or an outage of the network. The zero value is for a prompt peer.
type patience struct {
	wait  time.Duration
	until time.Time
}

// at returns how long a silence that begins now may last before the peer's address is probed.
func (p *patience) at(now time.Time) time.Duration {
	if now.After(p.until) {
		return 0
	}
	return p.wait
}

// answered records a silence that the peer has ended. The peer had not responded for the silence timeout before it
// began, so even the shortest repeated silence earns some patience.
func (p *patience) answered(began, ended time.Time) {
	const least = 2 * time.Second
	if isFirst := began.After(p.until); isFirst {
		p.wait = 0
	} else {
		p.wait = max(p.wait, min(least+2*ended.Sub(began), maxPatience))
	}
	p.until = ended.Add(patienceLasts)
}
