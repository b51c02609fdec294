package daemon

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/cmd/weir/internal/inventory"
	"github.com/weir-agent/weir/engine/datadir"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/wab/vfs"
)

// retainer decides how long delivered records are kept, and reports those that are lost.
type retainer struct {
	loggers

	assumedRetention time.Duration // see keepRetainedRecords
	retainedLoss     retainedLoss
}

// keepRetainedRecords keeps a start with a forgotten --config from deleting the retained records. Call it before the
// log is opened.
func (rt *retainer) keepRetainedRecords(data vfs.FS, cfg *config.Config) {
	if cfg.File != "" || !datadir.Retains(data) || cfg.IsSet("wab.retention") {
		return
	}
	rt.assumedRetention = datadir.UnknownRetention
	rt.unlimited.Warn("the data directory retains delivered records, but this run has no configuration file, so weir " +
		"keeps retaining them; restart with --config, or with WEIR_WAB_RETENTION=0s to delete them")
}

func (rt *retainer) retention(cfg *config.Config) time.Duration {
	return max(cfg.WAB.Retention, rt.assumedRetention)
}

// predictDeletion describes the retained records that the limits of cfg delete. It returns "" if there are none.
func (rt *retainer) predictDeletion(data vfs.FS, cfg *config.Config, codec *segment.Codec) string {
	deletion, _ := inventory.RetentionLoss(data, codec, &cfg.WAB, rt.retention(cfg), time.Now()) // the log reports it
	if deletion.Records == 0 {
		return ""
	}
	return deletion.String()
}

func (rt *retainer) logDeletion(deletes string) {
	if deletes != "" {
		rt.unlimited.Warn("the configuration deletes retained records, so no replay can send them", "deletes", deletes)
	}
}

// retainedLoss has the counters of admin.Retention.
type retainedLoss struct {
	evicted, missing atomic.Uint64
	gaps             []inventory.Gap // found at startup
}

// findRetentionGaps notices the retained segments that went while weir was stopped. Call it before the log is opened.
func (rt *retainer) findRetentionGaps(data vfs.FS, cfg *config.Config) {
	rt.retainedLoss.gaps, _ = inventory.RetentionGaps(data, time.Now()) // the log reports it
	if gaps := rt.retainedLoss.gapsWithin(rt.retention(cfg)); len(gaps) > 0 {
		last := gaps[len(gaps)-1]
		rt.unlimited.Warn("retained segments are missing, so no replay can send their records; unless they are in the "+
			"quarantine, exclude the data directory from cleanup jobs", "gaps", len(gaps), "shard", last.Shard,
			"segment", last.Segment, "stored_before", last.Before.Format(time.RFC3339))
	}
}

// gapsWithin returns the gaps whose records may be younger than period.
func (l *retainedLoss) gapsWithin(period time.Duration) []inventory.Gap {
	hasExpired := func(g inventory.Gap) bool { return period == 0 || time.Since(g.Before) >= period }
	return slices.DeleteFunc(slices.Clone(l.gaps), hasExpired)
}

// noteRetainedLost implements wab.Observer.RetainedLost.
func (rt *retainer) noteRetainedLost(_ int, address string, bytes int64, missing bool) {
	if missing {
		total := rt.retainedLoss.missing.Add(uint64(bytes))
		rt.log.Warn("another program removed a retained segment, so no replay can send its records; exclude the data "+
			"directory from cleanup jobs", "file", address, "bytes", bytes, "bytes_since_startup", total)
		return
	}
	total := rt.retainedLoss.evicted.Add(uint64(bytes))
	rt.log.Warn("deleted a retained segment before wab.retention had passed, because its space was needed; raise "+
		"wab.max_bytes or free disk space", "file", address, "bytes", bytes, "bytes_since_startup", total)
}
