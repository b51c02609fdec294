package replay

import (
	"slices"

	"github.com/weir-agent/weir/internal/storage/quarantine"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/internal/storage/wallog"
	"github.com/weir-agent/weir/wab/vfs"
)

// A torn write was never acked as durable, so a replay lacks nothing without it. Only recovery can tell it from
// damage, because it seals the segment afterwards. Its verdict is in the quarantine.

// readTornWrites returns the names of the reports of torn writes.
func readTornWrites(data vfs.FS) map[string]bool {
	reports, _ := quarantine.List(data) // without its report, a torn write counts as damage
	torn := map[string]bool{}
	for _, r := range reports {
		torn[r.Name] = wallog.Torn(r.Damage)
	}
	return torn
}

// syncedRecords returns the index of the last record of f that the log's cursor proves to be synced.
func (f *segmentFile) syncedRecords() uint64 {
	if f.shard.synced.Segment == f.Number {
		return f.shard.synced.Index
	}
	return 0
}

// isTorn reports whether recovery has taken d for a torn write, or will at the next start.
func (f *segmentFile) isTorn(d *segfile.Damage) bool {
	if d.Unreadable {
		return false
	}
	neverSynced := slices.ContainsFunc(f.extent.Torn, func(it segment.Item) bool {
		return it.Off == d.Offset && it.Index > f.syncedRecords()
	})
	return f.shard.torn[d.Name()] || f.isActive() && neverSynced
}
