// Package budget divides disk space between the write-ahead log, its retained segments and other programs. The log
// applies these rules, and the commands use them to predict what a configuration deletes.
package budget

const (
	defaultMaxBytes = 10 << 30
	maxSharePercent = 80
	// segmentsUnderMax is how many segments of each shard must fit into the limit.
	segmentsUnderMax = 8

	// Retained segments leave a share of the file system free, because other writers cannot ask for their space
	// (wab/README.md, "Retention").
	reserveShare    = 10
	maxReserveBytes = 1 << 30
	reserveSegments = 2
)

// DefaultMaxBytes returns the limit of a log that has none configured. space includes the log's own files.
func DefaultMaxBytes(space int64) int64 { return min(defaultMaxBytes, space/100*maxSharePercent) }

// MaxSegmentBytes returns the size of the largest segment that suits a log with that limit.
func MaxSegmentBytes(maxBytes int64, shards int) int64 {
	return maxBytes / int64(segmentsUnderMax*shards)
}

// Disk describes the limits of a log, and its use of the file system.
type Disk struct {
	MaxBytes, MinFreeBytes, SegmentBytes int64
	LogBytes, RetainedBytes              int64
	// Free and Total are those of the file system. Total is 0 if they are not known.
	Free, Total int64
}

// ForRetained returns how many bytes the retained segments may take. It can be negative.
func (d Disk) ForRetained() int64 {
	allowed := d.MaxBytes - d.LogBytes
	if d.Total == 0 {
		return allowed
	}
	forLog := max(d.MinFreeBytes, 0) + reserveSegments*d.SegmentBytes
	reserve := max(forLog, min(d.Total/reserveShare, maxReserveBytes))
	return min(allowed, d.RetainedBytes+d.Free-reserve)
}

// IsNearlyFull reports whether so little space is available that a default limit from it would be an accident.
func (d Disk) IsNearlyFull() bool {
	const leastRoom, leastShare = 256 << 20, 4
	hasLittleRoom := d.Free-max(d.MinFreeBytes, 0) < leastRoom
	hasSmallShare := d.Free+d.LogBytes < d.Total/leastShare
	return hasLittleRoom || hasSmallShare
}
