package redial

import "time"

const (
	maxPatience = 8 * time.Second
	// patienceLasts is how long a peer must have responded promptly before it no longer counts as slow.
	patienceLasts = 20 * time.Second
)

// patience tells a slow peer from a dead one by its past. A peer that has recently answered after a silence will
// probably do so again, and new connections would only add to its load. The zero value is for a prompt peer.
type patience struct {
	wait  time.Duration
	until time.Time
}

// at returns how long a silence that begins now may last before the link is in doubt.
func (p *patience) at(now time.Time) time.Duration {
	if now.After(p.until) {
		return 0
	}
	return p.wait
}

// answered records a silence that the peer has ended. The peer had not responded for the silence timeout before it
// began, so even the shortest silence earns some patience.
func (p *patience) answered(began, ended time.Time) {
	const least = 2 * time.Second
	earned := min(least+2*ended.Sub(began), maxPatience)
	p.wait = max(p.at(began), earned)
	p.until = ended.Add(patienceLasts)
}
