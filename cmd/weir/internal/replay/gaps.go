package replay

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/weir-agent/weir/internal/storage/retained"
	"github.com/weir-agent/weir/wab"
)

// gap is a run of segments that once had records, and are not on the disk.
type gap struct {
	positions   wab.Range
	first, last int64 // bounds of their append times, Unix nanoseconds
	expired     bool  // the daemon deleted them, as the oldest of their shard
}

func (g gap) String() string {
	until := "now"
	if g.last != math.MaxInt64 {
		until = time.Unix(0, g.last).Add(time.Second).Format(time.RFC3339) // rounded up, so that it works as --since
	}
	if g.expired {
		return fmt.Sprintf("a part of the range is gone: some records stored before %s are no longer retained", until)
	}
	return fmt.Sprintf("a part of the range is gone: segment %d, with records stored before %s, was deleted or "+
		"quarantined", g.positions.To.Segment-1, until)
}

// findGaps returns the gaps of a shard that has these files (wab/README.md, "Retention").
func findGaps(horizon retained.Horizon, files []*segmentFile) (gaps []gap) {
	if !horizon.Exists() {
		horizon = assumeHorizon(files)
	}
	if horizon.Time != 0 {
		gaps = append(gaps, gap{
			positions: segmentRange(0, horizon.Oldest), first: math.MinInt64, last: horizon.Time, expired: true,
		})
	}
	expected := []uint64{horizon.Previous, horizon.Newest}
	present := map[uint64]bool{}
	for _, f := range files {
		expected = append(expected, f.Previous)
		present[f.Number] = true
	}
	slices.Sort(expected)
	for _, number := range slices.Compact(expected) {
		if number >= horizon.Oldest && !present[number] {
			gaps = append(gaps, gapAt(number, files))
		}
	}
	return gaps
}

// assumeHorizon returns the horizon of a shard that has stored none: everything before its files may have existed.
func assumeHorizon(files []*segmentFile) retained.Horizon {
	if len(files) == 0 {
		return retained.Horizon{Oldest: math.MaxUint64, Time: math.MaxInt64}
	}
	oldest := files[0].Number
	if oldest == 1 {
		return retained.Horizon{Oldest: 1}
	}
	return retained.Horizon{Oldest: oldest, Time: gapAt(oldest-1, files).last}
}

// gapAt returns the gap that ends with a missing segment. Its neighbors bound its times.
func gapAt(number uint64, files []*segmentFile) gap {
	g := gap{positions: segmentRange(0, number+1), first: math.MinInt64, last: math.MaxInt64}
	for _, f := range files {
		switch {
		case f.Last == 0: // it is empty or unreadable
		case f.Number < number:
			g.positions.From.Segment = f.Number + 1
			g.first = f.Last
		default:
			g.last = f.First
			return g
		}
	}
	return g
}
