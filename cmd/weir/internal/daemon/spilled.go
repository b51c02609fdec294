package daemon

import (
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/drain"
)

// A busy order key spills records to the files of the dead-letter queue. The status counts them as backlog, as if
// they were still in the log.

// withRetryQueue returns the state of a shard whose spilled records the retry queue is sending.
func withRetryQueue(shard, retries drain.ShardStats, allAreStuck bool) drain.ShardStats {
	shard.WaitsForLetters = allAreStuck && (shard.WaitsForLetters || shard.State == drain.Idle)
	if shard.State == drain.Idle {
		shard.State = max(retries.State, drain.Delivering)
		shard.Trouble = retries.Trouble
	}
	if retries.LastErrorAt.After(shard.LastErrorAt) {
		shard.LastError = retries.LastError
		shard.LastErrorAt = retries.LastErrorAt
	}
	return shard
}

// spilledAge returns the age of a sink's spilled records in seconds. It takes the append time of the oldest one that
// is not stuck, or the zero time. keys may be nil.
func spilledAge(oldestMoving time.Time, keys *admin.OrderKeys) float64 {
	if !oldestMoving.IsZero() {
		return time.Since(oldestMoving).Seconds()
	}
	if keys != nil && len(keys.Longest) > 0 {
		return keys.Longest[0].AgeSeconds
	}
	return 0
}
