package admin

import "time"

// Requests describes a sink's requests to its endpoint, for all shards and the dead-letter queue together.
type Requests struct {
	InFlight int `json:"in_flight"`
	// Limit is how many may be in flight at present. Adaptive concurrency keeps it within Maximum.
	Limit   int `json:"limit"`
	Maximum int `json:"maximum"`
	// AtLimit is set while the limit is in full use.
	AtLimit bool `json:"at_limit"`
	// RecentSeconds is the moving average of the duration of the requests that the endpoint has processed.
	RecentSeconds float64 `json:"recent_seconds"`
	// UploadBytesPerSecond is the recent rate of requests that take seconds to send, as on a slow link.
	UploadBytesPerSecond int64 `json:"upload_bytes_per_second,omitempty"`
	// Timeouts counts the requests that got no response in time, or a 504. LastTimeout is the last of the former.
	Timeouts    uint64     `json:"timeouts"`
	LastTimeout *time.Time `json:"last_timeout,omitempty"`
	// WaitUntil is the end of a pause that the endpoint has asked for. WaitStatus is the status code of its response.
	WaitUntil  *time.Time `json:"wait_until,omitempty"`
	WaitStatus int        `json:"wait_status,omitempty"`
}
