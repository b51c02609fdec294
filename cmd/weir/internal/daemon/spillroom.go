package daemon

import (
	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/drain/deadletter"
)

// backlogMargin is how far from sink.max_backlog_bytes a backlog must be for a spill, unless it is smaller than that.
// The size of spilled records is an estimate, and its error must not reach the limit.
const backlogMargin = 4 << 20

// roomToSpill implements drain.Options.RoomToSpill for v.
func (set *sinkSet) roomToSpill(v *delivery, kind deadletter.Kind) (bytes int64, limit string) {
	cfg := set.settings.config()
	for i, s := range cfg.AllSinks() {
		backlogLimit := s.BacklogLimit(set.storage.engine.MaxBytes())
		if kind == deadletter.Blocked || set.deliveries[i] != v || backlogLimit == 0 {
			continue
		}
		left := v.Undelivered()
		inLog, _ := left.DiskBytes()
		if backlogLimit-left.LimitBytes() < min(inLog, backlogMargin) {
			return 0, admin.LimitOfBacklog
		}
	}
	return set.storage.engine.RoomOnDisk(kind), admin.LimitOfDisk
}
