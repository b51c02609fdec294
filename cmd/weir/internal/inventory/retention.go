package inventory

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/engine/datadir"
	"github.com/weir-agent/weir/internal/base/units"
	"github.com/weir-agent/weir/internal/storage/budget"
	"github.com/weir-agent/weir/internal/storage/retained"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/vfs"
)

// openSegments is how many segments a running shard keeps for new records: the active one and the next.
const openSegments = 2

// Deletion describes the delivered records that a configuration does not retain. The zero value means none.
type Deletion struct {
	Records uint64
	Bytes   int64
	Newest  time.Time // when the last of them was stored
	Reason  string
	// Lingering counts those of Records that stay for now, because the log still needs their segment.
	Lingering uint64
}

// String says what is deleted and why, and what stays for now.
func (d Deletion) String() string {
	if d.Lingering == 0 {
		return d.summary()
	}
	return fmt.Sprintf("%s. A replay can still send %d of them until their segment is sealed and fully delivered "+
		"(see weir segment seal)", d.summary(), d.Lingering)
}

func (d Deletion) summary() string {
	return fmt.Sprintf("%s (%s, stored until %s), because %s", units.Count(d.Records, "retained record"),
		units.RoundSize(d.Bytes), d.Newest.Format(time.RFC3339), d.Reason)
}

// RetentionLoss predicts what the log deletes when it gets the limits of w, and that period. After an error, the
// result covers the segments that could be read.
func RetentionLoss(data vfs.FS, codec *segment.Codec, w *config.WAB, period time.Duration, now time.Time,
) (Deletion, error) {
	if !datadir.Retains(data) {
		return Deletion{}, nil
	}
	data = retained.FollowRenames(data)
	shards, err := retained.List(data)
	if err != nil {
		return Deletion{}, err
	}
	disk := diskOf(data, w, shards)
	var delivered []deliveredSegment
	var unread error
	for _, shard := range shards {
		log, _, _ := datadir.ShardCursors(data, shard.Number) // without a cursor, nothing in the log is known to be delivered
		toCreate := 0
		if shard.Number < w.Shards {
			toCreate = openSegments
		}
		for _, listed := range shard.Segments {
			s, err := measureDelivered(data, listed, log.Next)
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				unread = fmt.Errorf("read %s: %w", listed.Path, err)
			}
			if s.records > 0 {
				delivered = append(delivered, s)
			}
			if !listed.Retained {
				// A file that is larger than the new segments is cut to its records, and replaced.
				disk.LogBytes += min(listed.Size, s.Size+disk.SegmentBytes)
			}
			if strings.HasSuffix(listed.Path, segfile.ActiveSuffix) {
				toCreate--
			}
		}
		newBytes := int64(max(toCreate, 0)) * disk.SegmentBytes
		disk.LogBytes += newBytes
		disk.Free -= newBytes
	}
	slices.SortFunc(delivered, func(a, b deliveredSegment) int { return cmp.Compare(a.Last, b.Last) })
	excess := disk.RetainedBytes - disk.ForRetained()
	deletion := selectDeleted(delivered, excess, period, now)
	if deletion.Records == 0 {
		return deletion, unread
	}
	// A spilled record outlasts its segment. Reading them is slow, so it comes last.
	spilled, err := spilledPositions(data, w.Dir, codec, func(*deadletter.Letter) bool { return true })
	for i := range delivered {
		delivered[i].records -= delivered[i].countPassed(spilled)
	}
	return selectDeleted(delivered, excess, period, now), errors.Join(unread, err)
}

// selectDeleted takes the segments, oldest first, and the bytes by which the retained ones exceed their room.
func selectDeleted(delivered []deliveredSegment, excess int64, period time.Duration, now time.Time) (d Deletion) {
	for _, s := range delivered {
		last := time.Unix(0, s.Last)
		switch {
		case period == 0:
			d.Reason = "wab.retention is off"
		case now.Sub(last) >= period:
			d.Reason = "they are older than wab.retention, " + units.FormatDuration(period)
		case s.Retained && excess > 0:
			d.Reason = "wab.max_bytes or wab.min_free_bytes leaves no room for them"
		default:
			continue
		}
		if s.Retained {
			excess -= s.Size
		}
		// With retention on, the log itself seals a segment that has expired.
		staysOpen := period == 0 && strings.HasSuffix(s.Path, segfile.ActiveSuffix)
		if staysOpen || s.waiting > 0 {
			d.Lingering += s.records
		}
		d.Records += s.records
		d.Bytes += s.Size
		d.Newest = last
	}
	return d
}

// diskOf leaves LogBytes to the caller.
func diskOf(data vfs.FS, w *config.WAB, shards []retained.Shard) budget.Disk {
	disk := budget.Disk{MinFreeBytes: w.MinFreeBytes}
	disk.Free, disk.Total, _ = data.Space() // both stay 0 if the file system does not report them
	space := disk.Free + datadir.LetterBytes(data)
	for _, shard := range shards {
		for _, s := range shard.Segments {
			space += s.Size
			if s.Retained {
				disk.RetainedBytes += s.Size
			}
		}
	}
	disk.MaxBytes = cmp.Or(w.MaxBytes, budget.DefaultMaxBytes(space))
	largest := budget.MaxSegmentBytes(disk.MaxBytes, max(w.Shards, 1))
	disk.SegmentBytes = max(wab.MinSegmentBytes, min(w.SegmentBytes, largest))
	return disk
}

// deliveredSegment is a segment with the number of its delivered records. Its Size excludes unused space.
type deliveredSegment struct {
	retained.Segment
	records uint64
	waiting uint64 // its other records
}

// countPassed returns how many of the positions, by shard, are among the records that the log's cursor has passed.
func (s *deliveredSegment) countPassed(positions map[int]tally.Ranges) uint64 {
	passed := tally.Ranges{tally.Run(segfile.Position{Segment: s.Number, Index: 1}, s.records)}
	return s.records - passed.Without(positions[s.Shard]).Count()
}

// measureDelivered also counts in a segment that is still in the log, since a replay reads that too. next is the
// log's cursor.
func measureDelivered(data vfs.FS, listed retained.Segment, next segfile.Position) (deliveredSegment, error) {
	s := deliveredSegment{Segment: listed}
	file, err := data.OpenRead(listed.Path)
	if err != nil {
		return s, err
	}
	defer file.Close() // read-only
	size, err := file.Size()
	if err != nil {
		return s, err
	}
	name := segfile.Name{Number: listed.Number, Run: listed.Run, Suffix: segfile.SealedSuffix} // trust a footer
	extent, err := segfile.Measure(file, name, listed.Shard, size, true, nil)
	if err != nil {
		return s, err
	}
	s.records = extent.Records
	if listed.Retained {
		return s, nil
	}
	s.Size = extent.End
	s.First = extent.First
	s.Last = extent.Last
	if listed.Number > next.Segment {
		s.records = 0
	} else if listed.Number == next.Segment {
		s.records = min(s.records, max(next.Index, 1)-1)
	}
	s.waiting = extent.Records - s.records
	return s, nil
}
