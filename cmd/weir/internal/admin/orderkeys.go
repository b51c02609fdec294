package admin

import (
	"fmt"
	"strings"
)

// OrderKeys describes the keys of a sink with drain.order_key.
type OrderKeys struct {
	// Template is the setting. Only the admin socket shows it.
	Template string `json:"template,omitempty"`
	// NeverOvertake is set if a dead letter blocks its key.
	NeverOvertake bool `json:"never_overtake"`
	// Stuck counts the keys whose first record has failed, and is in the dead-letter queue.
	Stuck int `json:"stuck"`
	// Waiting counts the parked records that wait for an earlier record with their key.
	Waiting int `json:"waiting"`
	// Worst lists up to 20 stuck keys. Only the admin socket shows it, because keys and reasons can quote records.
	Worst []StuckKey `json:"worst,omitempty"`
	// Longest lists up to 20 keys with the longest queues. Only the admin socket shows the keys themselves.
	Longest []KeyQueue `json:"longest,omitempty"`
	// WithoutKey counts the records since startup whose key was missing or unreadable.
	WithoutKey uint64 `json:"without_key"`
	// UnqueuedDelaySeconds is the longest time from storing to delivery of the records without an earlier one of their
	// key, if any were delivered in the last 10 to 20 s.
	UnqueuedDelaySeconds *float64 `json:"unqueued_delay_seconds,omitempty"`
	// SpillLimit is set while no busy key can spill, and names the limit: drain.deadletter_max_bytes,
	// sink.max_backlog_bytes, or wab.min_free_bytes for the space in the file system.
	SpillLimit string `json:"spill_limit,omitempty"`
}

// The values of OrderKeys.SpillLimit that the drain does not supply.
const (
	LimitOfBacklog = "sink.max_backlog_bytes"
	LimitOfDisk    = "wab.min_free_bytes"
)

// KeyQueue is the undelivered records of a key, as far as weir has read the log.
type KeyQueue struct {
	Key        string  `json:"key,omitempty"`
	Shard      int     `json:"shard"`
	Records    int     `json:"records"`
	ID         string  `json:"id"`          // of the first record, for which the others wait
	AgeSeconds float64 `json:"age_seconds"` // of that record
	Stuck      bool    `json:"stuck"`       // that record has failed
}

// Describe returns, for example, `key "a" has 5 records, and waits for 5feceb66ffc8`.
func (q KeyQueue) Describe() string {
	key := "one key"
	if q.Key != "" {
		key = fmt.Sprintf("key %.64q", q.Key)
	}
	text := fmt.Sprintf("%s has %d records, and waits for %.12s", key, q.Records, strings.TrimPrefix(q.ID, "sha256:"))
	if q.Stuck {
		text += ", which fails"
	}
	return text
}

// StuckKey is a key whose later records wait.
type StuckKey struct {
	Key     string `json:"key"`
	Shard   int    `json:"shard"`
	ID      string `json:"id"`    // of the record that fails
	State   string `json:"state"` // of that record: parked or final
	Status  int    `json:"status,omitempty"`
	Reason  string `json:"reason"`
	Waiting int    `json:"waiting"` // later records
}
