package daemon

import (
	"context"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/beat"
	"github.com/weir-agent/weir/internal/storage/budget"
)

// backlogMargin is how far from sink.max_backlog_bytes a backlog must be for a spill, unless it is smaller than that.
// The size of spilled records is an estimate, and its error must not reach the limit.
const backlogMargin = 4 << 20

// roomToSpill implements drain.Options.RoomToSpill for v.
func (set *sinkSet) roomToSpill(v *delivery, kind deadletter.Kind) (bytes int64, limit string) {
	cfg, log := set.settings.config(), set.storage.wab
	disk := budget.Disk{MaxBytes: log.MaxBytes(), MinFreeBytes: cfg.WAB.MinFreeBytes, LogBytes: log.UsedBytes()}
	disk.SegmentBytes = min(cfg.WAB.SegmentBytes, budget.MaxSegmentBytes(disk.MaxBytes, max(cfg.WAB.Shards, 1)))
	disk.RetainedBytes, _ = log.Retained()
	disk.Free, disk.Total, _ = set.storage.data.Space() // both stay 0 if the file system does not report them
	if kind == deadletter.Blocked {
		return disk.ForBlocked(), admin.LimitOfDisk
	}

	var spill budget.Spill
	var inLog, withoutSpill int64 // of the sink that is furthest behind
	for i, s := range cfg.AllSinks() {
		left := set.deliveries[i].account.Undelivered()
		ownInLog, _ := left.DiskBytes()
		backlogLimit := s.BacklogLimit(disk.MaxBytes)
		isNearLimit := backlogLimit > 0 && backlogLimit-left.LimitBytes() < min(ownInLog, backlogMargin)
		if set.deliveries[i] == v && isNearLimit {
			return 0, admin.LimitOfBacklog
		}
		inLog = max(inLog, ownInLog)
		withoutSpill = max(withoutSpill, left.LimitBytes())
		if spilled := left.Spill(); spilled != nil {
			spill.FileBytes += spilled.FileBytes
		}
	}
	spill.LogBytes = withoutSpill - inLog
	return disk.ForSpill(spill), admin.LimitOfDisk
}

// compactLetters frees the space of delivered letters after a failure, until ctx is done. A store does that with each
// change, but there may be no further change.
func (set *sinkSet) compactLetters(ctx context.Context) {
	stores := set.letters()
	for beat.Sleep(ctx, beat.Delay(0)) {
		for _, store := range stores {
			if err := store.Compact(ctx); err != nil && ctx.Err() == nil {
				set.log.Warn("cannot free or reserve space in the dead-letter queue; retrying", "sink", store.Sink,
					"error", err)
			}
		}
	}
}
