package inventory

import (
	"slices"
	"time"

	"github.com/weir-agent/weir/internal/storage/retained"
	"github.com/weir-agent/weir/wab/vfs"
)

// Gap is a run of delivered segments that should be retained, and are not in the data directory. Nothing stores
// their number or their size.
type Gap struct {
	Shard   int
	Segment uint64    // the last of them
	Before  time.Time // their records are older
}

// RetentionGaps returns the gaps that the names of the other files prove (wab/README.md, "Retention").
func RetentionGaps(fsys vfs.FS, now time.Time) (gaps []Gap, err error) {
	shards, err := retained.List(fsys)
	for _, shard := range shards {
		for _, number := range missingSegments(shard) {
			gap := Gap{Shard: shard.Number, Segment: number, Before: now}
			isLater := func(s retained.Segment) bool { return s.Retained && s.Number > number }
			if i := slices.IndexFunc(shard.Segments, isLater); i >= 0 {
				gap.Before = time.Unix(0, shard.Segments[i].First)
			}
			gaps = append(gaps, gap)
		}
	}
	return gaps, err
}

// missingSegments returns the last segment of each gap.
func missingSegments(shard retained.Shard) (missing []uint64) {
	oldest := shard.Horizon.Oldest
	if !shard.Horizon.Exists() {
		if len(shard.Segments) == 0 {
			return nil
		}
		oldest = shard.Segments[0].Number // earlier ones may have expired
	}
	named := []uint64{shard.Horizon.Previous, shard.Horizon.Newest}
	present := map[uint64]bool{}
	for _, s := range shard.Segments {
		named = append(named, s.Previous)
		present[s.Number] = true
	}
	isMissing := func(number uint64) bool { return number >= oldest && !present[number] }
	if isMissing(shard.Horizon.Newest) {
		named = named[1:] // if Previous is missing too, it is in the same gap
	}
	slices.Sort(named)
	return slices.DeleteFunc(slices.Compact(named), func(number uint64) bool { return !isMissing(number) })
}
