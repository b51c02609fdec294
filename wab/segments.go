package wab

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/wab/vfs"
)

// segmentList holds a shard's segments in ascending order. It is guarded by mu.
type segmentList []*segmentFile

// search returns the index of the first segment at or after pos.
func (l segmentList) search(pos Position) int {
	i, _ := slices.BinarySearchFunc(l, pos.Segment,
		func(f *segmentFile, n uint64) int { return cmp.Compare(f.number, n) })
	return i
}

// from returns the first segment at or after pos, or nil.
func (l segmentList) from(pos Position) *segmentFile {
	if i := l.search(pos); i < len(l) {
		return l[i]
	}
	return nil
}

// first returns the first segment for which want is true, or nil.
func (l segmentList) first(want func(f *segmentFile) bool) *segmentFile {
	if i := slices.IndexFunc(l, want); i >= 0 {
		return l[i]
	}
	return nil
}

// end returns the position after the last record.
func (l segmentList) end() Position {
	if len(l) == 0 {
		return Position{}
	}
	f := l[len(l)-1]
	return Position{Segment: f.number, Index: f.index + 1}
}

// possibleEnd is like end, but allows for any number of records in a last segment that is not read yet.
func (l segmentList) possibleEnd() Position {
	if len(l) > 0 && l[len(l)-1].isUnread() {
		return Position{Segment: l[len(l)-1].number + 1}
	}
	return l.end()
}

// without returns the list without f. Readers may still hold the old one.
func (l segmentList) without(f *segmentFile) segmentList {
	if i := slices.Index(l, f); i > 0 {
		return slices.Delete(slices.Clone(l), i, i+1)
	} else if i == 0 {
		return l[1:]
	}
	return l
}

// predecessor returns the reference to the previous segment for f's footer. It counts only synced
// records, because the others may not survive a power cut.
func (l segmentList) predecessor(f *segmentFile) (back, records uint32) {
	for i := l.search(Position{Segment: f.number}) - 1; i >= 0; i-- {
		if b := l[i]; b.syncedIndex > 0 {
			if f.number-b.number > math.MaxUint32 || b.syncedIndex > math.MaxUint32 {
				return 0, 0
			}
			return uint32(f.number - b.number), uint32(b.syncedIndex)
		}
	}
	return 0, 0
}

// bytes returns the total size of the files.
func (l segmentList) bytes() (sum int64) {
	for _, f := range l {
		sum += f.size
	}
	return sum
}

func (l segmentList) backlog(from Position) (b Backlog) {
	for _, f := range l {
		if f.isUnread() && f.number >= from.Segment {
			b.Records++
			b.Bytes += f.bytes()
			continue
		}
		left := f.recordsFrom(from)
		if left == 0 {
			continue
		}
		b.Records += int64(left)
		b.Bytes += f.bytes() * int64(left) / int64(f.index)
		if b.Oldest.IsZero() {
			b.Oldest = f.clocks.AppendTime(1, f.first)
		}
	}
	return b
}

// segmentFile is one segment of a shard from its preparation to its removal.
type segmentFile struct {
	number uint64
	run    uint64
	addr   string // the address in coordinates
	header segment.Header

	// Guarded by mu:
	name      string   // the current path
	file      vfs.File // open for writing; nil once sealed
	size      int64    // file size, including footerRoom
	tail      int64    // end of the groups that are written or being written
	off       int64    // end of the written groups
	lastGroup int64    // start of the last group that this run has written
	index     uint64   // last index before off
	syncBegun int64    // value of off when the last sync began; see place
	synced    int64
	// syncedIndex is the last index before synced: the last one that was acked as durable.
	syncedIndex uint64
	clocks      segfile.Clocks
	first       int64 // append times, Unix nanoseconds
	last        int64

	phase  phase
	reads  reads
	harm   harm
	failed error // why it was retired, or is untouched
	// recovered: written by an earlier run, so it may never have been synced. It never changes.
	recovered bool
	// pristine: this run made it from a new file, so it has no bytes of an earlier segment.
	pristine bool
	// failingSince is when reads began to fail, or zero.
	failingSince time.Time
	// torn counts invalid records that were never proved synced. They are not counted as lost.
	torn uint64
	// before is the end of the previous segment according to the footer, or zero.
	before Position
}

// provenEnd returns the offset up to which the file is known to have been synced.
func (f *segmentFile) provenEnd() int64 {
	if f.phase == sealed {
		return f.size
	}
	return f.synced
}

// footerRoom is the space reserved after the last group.
const footerRoom = 2 * segment.SectorBytes

// place returns the offset of the next group. It never shares a sector with bytes that a sync has
// covered, so a torn write cannot damage acked records.
func (f *segmentFile) place() int64 {
	if boundary := segment.SectorUp(f.syncBegun); boundary > f.tail {
		return boundary
	}
	return f.tail
}

// holds reports whether another group of n bytes fits.
func (f *segmentFile) holds(n int64) bool {
	return segment.SectorUp(f.tail)+n <= f.size-footerRoom
}

// bytes returns the amount that the segment counts against MaxBytes.
func (f *segmentFile) bytes() int64 { return f.off - segment.HeaderBytes }

func (f *segmentFile) setEnd(off int64, index uint64) {
	f.off, f.tail, f.synced, f.syncBegun, f.index, f.syncedIndex = off, off, off, off, index, index
}

func (f *segmentFile) stemName() string { return segfile.Name{Number: f.number, Run: f.run}.Stem() }

func (f *segmentFile) suffix() string {
	if f.phase == sealed {
		return segfile.SealedSuffix
	}
	return segfile.ActiveSuffix
}

// recordsFrom returns how many records of f are at or after a position.
func (f *segmentFile) recordsFrom(pos Position) uint64 {
	switch {
	case f.number < pos.Segment:
		return 0
	case f.number == pos.Segment:
		return f.index - min(max(pos.Index, 1)-1, f.index)
	}
	return f.index
}
