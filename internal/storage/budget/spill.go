package budget

import "math"

// toleratedSpillBytes is how much sooner a spill may make the log refuse records, on a file system that is too small
// for the log's limit. Without any tolerance, a busy key would block all others there.
const toleratedSpillBytes = 16 << 20

// Spill describes the records that busy order keys have moved from the log to dead-letter files.
type Spill struct {
	FileBytes int64 // what they take there
	LogBytes  int64 // how much larger the log would be with them
}

// ForSpill returns how many more bytes busy order keys may spill. It can be negative.
//
// A spill only shortens a wait, so it must not cause a refusal. It leaves free what the log needs to hold as many
// records as it could without the spill.
func (d Disk) ForSpill(s Spill) int64 {
	if d.Total == 0 {
		return math.MaxInt64
	}
	usable := d.Free - max(d.MinFreeBytes, 0) - d.SegmentBytes
	logGrowth := max(d.MaxBytes-d.LogBytes-d.RetainedBytes-s.LogBytes, 0)
	tolerated := toleratedSpillBytes - (s.FileBytes - s.LogBytes)
	return min(usable, max(usable-logGrowth, tolerated))
}

// ForBlocked is like ForSpill for the records that wait behind a failing one. While those stay in the log, other keys
// stop and no segment is freed. They may therefore use half of the space that the log leaves free.
func (d Disk) ForBlocked() int64 {
	if d.Total == 0 {
		return math.MaxInt64
	}
	return d.Free - max(d.MinFreeBytes, 0)/2
}

// BeforeCursor estimates the bytes of the spilled records that the log no longer counts as backlog. Of the given
// letters with that many bytes, up to afterCursor are after the cursor, where the log still counts them.
func BeforeCursor(letters, bytes, afterCursor int64) int64 {
	if letters <= afterCursor {
		return 0
	}
	return int64(float64(bytes) * float64(letters-afterCursor) / float64(letters))
}
