package replay

import (
	"errors"
	"io/fs"
	"math"
	"strings"

	"github.com/weir-agent/weir/internal/storage/retained"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/vfs"
)

// segmentFile is a segment as the plan found it. It implements segfile.Segment.
type segmentFile struct {
	retained.Segment
	shard  *shard
	extent segfile.Extent // zero if the segment's name shows that it is outside the range
}

func (f *segmentFile) isActive() bool { return strings.HasSuffix(f.Path, segfile.ActiveSuffix) }

// selectRecords returns the records from the first to the last one in w. It sets the extent and the times of f.
func (f *segmentFile) selectRecords(w window) (tally.Ranges, error) {
	if f.Retained && f.isOutside(w) {
		return nil, nil
	}
	file, err := f.shard.data.OpenRead(f.Path)
	if err != nil {
		return nil, err
	}
	defer file.Close() // read-only
	if err := f.measure(file); err != nil {
		return nil, err
	}
	isInside := w.since <= f.First && f.First <= f.Last && f.Last < w.until
	switch {
	case f.extent.Records == 0, f.extent.Complete && f.isOutside(w):
		return nil, nil
	case f.extent.Complete && isInside:
		return f.indexes(1, f.extent.Records+1), nil
	}
	return f.scan(file, w)
}

// isOutside reports whether the times of f rule out a record in w. They prove nothing if the clock was set back.
func (f *segmentFile) isOutside(w window) bool {
	return f.First <= f.Last && !w.overlaps(f.First, f.Last)
}

func (f *segmentFile) measure(file vfs.File) (err error) {
	size, err := file.Size()
	if err != nil {
		return err
	}
	name := segfile.Name{Number: f.Number, Run: f.Run, Suffix: segfile.SealedSuffix} // so that a footer is trusted
	f.extent, err = segfile.Measure(file, name, f.Shard, size, true, f.shard.codec)
	if err != nil {
		return err
	}
	if f.extent.Unusable {
		return errors.New("its header and all its groups are corrupt or unreadable")
	}
	if f.isActive() && f.shard.synced.Segment <= f.Number {
		f.extent.CutAtTear(f.syncedRecords(), size) // as recovery will
	}
	if f.extent.Records > 0 && !f.Retained {
		f.First = f.extent.First
		f.Last = f.extent.Last
	}
	return nil
}

// scan is selectRecords for a segment that may be partly in w. Records that cannot be read are selected if the
// times around them allow it, so that the run reports them.
func (f *segmentFile) scan(file vfs.File, w window) (tally.Ranges, error) {
	scanner := segment.NewScanner(f.extent.Header.Nonce, segment.HeaderBytes, 1, f.extent.End)
	scanner.Codec = f.shard.codec
	items := segfile.Window{File: file, Scanner: scanner, Partial: true}
	from, to := uint64(math.MaxUint64), uint64(0)
	include := func(first, end uint64) {
		if first < end {
			from = min(from, first)
			to = end
		}
	}
	next := uint64(1)                   // the index after the last record with a time
	previous := f.extent.Header.Created // that time
	for {
		it, err := items.Next()
		if err != nil {
			return nil, err
		}
		if it.Kind != segment.Record && it.Kind != segment.Damage {
			break
		}
		if it.Time == 0 {
			continue
		}
		if w.overlaps(previous, it.Time) {
			include(next, it.Index)
		}
		next = it.Index + 1
		previous = it.Time
		if w.overlaps(it.Time, it.Time) {
			include(it.Index, next)
		}
	}
	if previous < w.until {
		include(next, f.extent.Records+1)
	}
	return f.indexes(from, to), nil
}

// lostItsEnd reports whether f lacks records that nothing counts: it should be complete, but has no footer.
func (f *segmentFile) lostItsEnd() bool {
	measured := f.extent.Header.Nonce != 0
	if !measured || f.extent.Complete || f.isActive() {
		return false
	}
	// A segment that was retired after a failed write never gets a footer, but it has its last group.
	hasLastGroup := f.Retained && f.extent.Records > 0 && f.extent.Last >= f.Last
	hasBadTail := f.extent.Tail.Begun && !f.isTorn(segfile.Describe(f.Address(), f.extent.Tail, 0, nil))
	return !hasLastGroup || hasBadTail
}

// indexes returns the positions of the records from first up to, but not including, end.
func (f *segmentFile) indexes(first, end uint64) tally.Ranges {
	if first >= end {
		return nil
	}
	return tally.Ranges{tally.Run(wab.Position{Segment: f.Number, Index: first}, end-first)}
}

func (f *segmentFile) State() segfile.State {
	return segfile.State{
		Number: f.Number, Address: f.Address(), Size: f.Size, Last: f.Last,
		End: f.extent.End, Index: f.extent.Records, Final: true,
		Nonce: f.extent.Header.Nonce, Codec: f.shard.codec,
		Partial: true, // what cannot be read is reported at once, and not waited for
	}
}

func (f *segmentFile) Open() (vfs.File, error) {
	file, err := f.shard.data.OpenRead(f.Path)
	if err != nil {
		f.shard.noteUnread(f, f.indexes(1, f.extent.Records+1).Without(f.shard.passed()), describeOpenError(err))
	}
	return file, err
}

func (f *segmentFile) Report(_ vfs.File, d segfile.Damage) {
	if f.isTorn(&d) {
		return
	}
	f.shard.noteUnread(f, f.indexes(d.FirstIndex, d.FirstIndex+uint64(max(d.Lost, 0))), d.Reason)
}

func (*segmentFile) Recent([]byte, int64) bool { return false }
func (*segmentFile) ReadFailed(error) bool     { return true }
func (*segmentFile) ReadRecovered()            {}

func isDeleted(err error) bool { return errors.Is(err, fs.ErrNotExist) }

func describeOpenError(err error) string {
	if isDeleted(err) {
		return "the segment was deleted during the replay, because it expired or its space was needed"
	}
	return err.Error()
}
