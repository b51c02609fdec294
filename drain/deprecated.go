package drain

import "time"

// LatencyBucket counts the records that took at most Upto and longer than the previous bucket's
// bound. Upto is 0 in the last bucket.
//
// Deprecated: Use the Buckets of [ShardStats.Latency].
type LatencyBucket struct {
	Upto  time.Duration
	Count uint64
}
