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
		shard.LastErrorRedacted = retries.LastErrorRedacted
		shard.LastErrorAt = retries.LastErrorAt
		shard.LastStatus = retries.LastStatus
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

// queueFailure is a failed read or change of a record in the dead-letter queue.
type queueFailure struct {
	err error
	at  time.Time
}

func (v *delivery) noteQueueFailure(err error) { v.queueFailure.Store(&queueFailure{err, time.Now()}) }

// queueError returns the last failure of the queue, or "" if the endpoint has accepted or refused anything since.
func (v *delivery) queueError() string {
	failure := v.queueFailure.Load()
	if failure == nil || v.LastAccepted().After(failure.at) {
		return ""
	}
	drained := v.Stats()
	for _, s := range append(drained.Shards, drained.Requeued) {
		if s.LastErrorAt.After(failure.at) {
			return ""
		}
	}
	return failure.err.Error()
}
