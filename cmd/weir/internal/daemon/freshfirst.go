package daemon

import (
	"cmp"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/drain"
)

// isNear leaves a third of a limit for the segments that are only partly used, and for bursts. Once the backlog goes
// first, it shrinks as it would without drain.fresh_first.
func isNear(bytes, limit int64) bool { return bytes > limit/3*2 }

// nearLimit implements drain.Options.NearLimit for v. It considers only the limits that refuse pushes.
func (set *sinkSet) nearLimit(v *delivery) string {
	cfg, log := set.settings.config(), set.storage.engine
	left := v.Undelivered()
	for i, s := range cfg.AllSinks() {
		refuses := set.deliveries[i] == v && s.WhenFull == config.Refuse && s.MaxBacklogBytes > 0
		if refuses && isNear(left.LimitBytes(), s.MaxBacklogBytes) {
			return admin.LimitOfBacklog
		}
	}
	inLog, _ := left.DiskBytes()
	if isNear(inLog, log.MaxBytes()) {
		return "wab.max_bytes"
	}
	free, total, _ := set.storage.data.Space() // both are 0 if the file system does not report them
	retained, _ := log.Retained()              // these segments make way
	if total > 0 && isNear(inLog, log.UsedBytes()+retained+free-cfg.WAB.MinFreeBytes) {
		return admin.LimitOfDisk
	}
	return ""
}

// describeFresh adds the state of drain.fresh_first to a sink's status.
func describeFresh(st *admin.SinkState, shards []drain.ShardStats) {
	for i := range shards {
		of := shards[i].Fresh
		st.FreshStoppedBy = cmp.Or(st.FreshStoppedBy, of.StoppedBy)
		if !of.Active {
			continue
		}
		st.Fresh = cmp.Or(st.Fresh, new(admin.Fresh))
		if !of.Oldest.IsZero() {
			st.Fresh.DelaySeconds = max(st.Fresh.DelaySeconds, time.Since(of.Oldest).Seconds())
		}
		st.Fresh.MeasuredSeconds = longer(st.Fresh.MeasuredSeconds, shards[i].NewRecordDelay)
		st.Fresh.Skipped = st.Fresh.Skipped || !of.Skipped.IsZero()
	}
}

// longer returns the longer of two recent delays, or nil if neither was measured.
func longer(seconds *float64, d drain.Delay) *float64 {
	if !d.IsRecent || seconds != nil && *seconds >= d.Recent.Seconds() {
		return seconds
	}
	return new(d.Recent.Seconds())
}
