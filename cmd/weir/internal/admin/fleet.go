package admin

import "time"

// Hub is the state of a weida source.
type Hub struct {
	Source string `json:"source"`
	// Key is this weir's fingerprint. URL is where edges send to, or the queue that the source consumes.
	Key      string `json:"key"`
	URL      string `json:"url"`
	Consumes bool   `json:"consumes"`
	// CutOff says why the queue cannot be consumed, and is empty if it can.
	CutOff      string    `json:"cut_off,omitempty"`
	CutOffSince time.Time `json:"cut_off_since,omitzero"`
	// Edges has those without a link first, then those with the largest backlogs, and is otherwise sorted by name.
	Edges []Edge `json:"edges"`
	// Refused has the keys that were refused in the last two minutes.
	Refused    []RefusedPeer `json:"refused,omitempty"`
	SharedKeys []SharedKey   `json:"shared_keys,omitempty"`
}

// Totals returns how many edges are connected, and the sum of all backlogs.
func (h Hub) Totals() (connected int, backlog uint64) {
	for _, e := range h.Edges {
		if e.Connected {
			connected++
		}
		if e.Backlog != nil {
			backlog += *e.Backlog
		}
	}
	return connected, backlog
}

// Edge is what a hub has seen of one weir since the hub started.
type Edge struct {
	Name        string    `json:"name"`
	Connected   bool      `json:"connected"`
	LastContact time.Time `json:"last_contact,omitzero"`
	Records     uint64    `json:"records"`
	Rate        float64   `json:"records_per_second"`
	// Backlog is nil if the edge has reported none, as behind a queue.
	Backlog *uint64 `json:"backlog_records,omitempty"`
}

// RefusedPeer is the last handshake of a key that a hub does not authorize.
type RefusedPeer struct {
	Key string `json:"key"`
	// Name is the one in its entry, or the one that its certificate claims.
	Name    string `json:"name,omitempty"`
	Address string `json:"address"`
	Reason  string `json:"reason"`
	// Revoked says that the hub refuses it on purpose.
	Revoked bool      `json:"revoked"`
	Time    time.Time `json:"time"`
}

// SharedKey is a key that several machines use at once.
type SharedKey struct {
	Key       string   `json:"key"`
	Name      string   `json:"name"`
	Addresses []string `json:"addresses"`
}

// Certificate is a certificate that has expired or will soon.
type Certificate struct {
	// Where names the setting and its file, or the peer.
	Where    string    `json:"where"`
	Subject  string    `json:"subject"`
	NotAfter time.Time `json:"not_after"`
}
