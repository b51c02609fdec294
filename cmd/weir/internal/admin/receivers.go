package admin

import (
	"time"

	"github.com/weir-agent/weir/sinks"
)

// Receiver is a sinks.Receiver. Its state raises no condition, because a standby may be off on purpose.
type Receiver struct {
	URL         string    `json:"url"`
	State       string    `json:"state"`
	Home        bool      `json:"home"`
	LastError   string    `json:"last_error,omitempty"`
	LastErrorAt time.Time `json:"last_error_at,omitzero"`
	Preferred   bool      `json:"preferred,omitempty"`
	Displaced   string    `json:"displaced,omitempty"`
}

// ReceiverStates returns the values of Receiver.State.
func ReceiverStates() []string {
	return []string{"connecting", "reachable", "lagging", "full", "slow", "failing", "refused", "down"}
}

// ReceiversOf returns the receivers of a sink, if it has any.
func ReceiversOf(able sinks.Abilities) (all []Receiver) {
	if able.Receivers == nil {
		return nil
	}
	for _, r := range able.Receivers() {
		all = append(all, Receiver(r))
	}
	return all
}
