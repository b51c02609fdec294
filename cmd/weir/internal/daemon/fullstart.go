package daemon

import (
	"context"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/internal/beat"
)

// fullMargin is the free space for each shard, above wab.min_free_bytes, below which a start finds the disk full.
const fullMargin = 1 << 20

// isFull reports whether the file system leaves the WAL next to no room.
func (disk *storage) isFull(cfg config.Config) bool {
	free, _, err := disk.data.Space()
	return err == nil && free < cfg.WAB.MinFreeBytes+int64(cfg.WAB.Shards)*fullMargin
}

// followFreedSpace raises the default wab.max_bytes whenever more space becomes free, until ctx is done. That default
// is a share of the space at startup. After a start on a full disk, it can be smaller than the WAL's empty segments,
// and weir would refuse records for good.
func (l *limits) followFreedSpace(ctx context.Context) {
	var mostFree int64
	for {
		select {
		case <-beat.Next():
		case <-ctx.Done():
			return
		}
		free, _, err := l.storage.data.Space()
		if err == nil && free > mostFree {
			mostFree = free
			l.setLogLimits()
			l.remeasure()
		}
	}
}
