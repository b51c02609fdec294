package daemon

import (
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/drain/deadletter"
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

// addSpilled takes the append time of the oldest spilled record that is not stuck, or the zero time. keys may be nil.
func addSpilled(sh *admin.SinkShard, spilled deadletter.Backlog, oldest time.Time, keys *admin.OrderKeys) {
	sh.SpilledRecords = spilled.Letters
	sh.BacklogRecords += spilled.Letters
	sh.BacklogBytes += spilled.Bytes
	if spilled.Letters > 0 && !oldest.IsZero() {
		sh.OldestAgeSeconds = max(sh.OldestAgeSeconds, time.Since(oldest).Seconds())
	}
	if spilled.Letters > 0 && oldest.IsZero() && keys != nil && len(keys.Longest) > 0 {
		sh.OldestAgeSeconds = max(sh.OldestAgeSeconds, keys.Longest[0].AgeSeconds)
	}
}

// addMostSpilled raises the backlog of a shard to that of the sink which is furthest behind.
func addMostSpilled(sh *admin.Shard, all []admin.SinkState) {
	for i := range all {
		if of := &all[i].Shards[sh.Shard]; of.SpilledRecords > 0 {
			sh.BacklogRecords = max(sh.BacklogRecords, of.BacklogRecords)
			sh.BacklogBytes = max(sh.BacklogBytes, of.BacklogBytes)
		}
	}
}
