// Package retained keeps the segment files that have left the write-ahead log, and finds them for readers in other
// processes. wab/README.md, "Retention", specifies the file names and says when files are deleted.
package retained

import (
	"fmt"
	"path"

	"github.com/weir-agent/weir/internal/storage/segfile"
)

const (
	segmentSuffix = ".retained1-%d-%d-%d" + segfile.TempSuffix
	horizonSuffix = ".retained1-horizon-%d-%d-%d" + segfile.TempSuffix
)

// Segment describes a segment file.
type Segment struct {
	Shard       int
	Number, Run uint64
	Path        string // within the data directory
	Size        int64

	// Retained means that the segment has left the log. Only then are the fields below set.
	Retained    bool
	Previous    uint64 // the segment that left the log before it, or 0
	First, Last int64  // append times, Unix nanoseconds
}

// Address returns the segment's name in record coordinates.
func (s Segment) Address() string { return segfile.Name{Number: s.Number, Run: s.Run}.Address(s.Shard) }

func (s Segment) retainedPath() string {
	stem := segfile.Name{Number: s.Number, Run: s.Run}.Stem()
	return path.Join(segfile.ShardDir(s.Shard), stem+fmt.Sprintf(segmentSuffix, s.Previous, s.First, s.Last))
}

// parseSegment parses the name of an active, sealed or retained segment.
func parseSegment(shard int, file string) (Segment, bool) {
	name, ok := segfile.ParseName(file)
	if !ok {
		return Segment{}, false
	}
	s := Segment{Shard: shard, Number: name.Number, Run: name.Run, Path: path.Join(segfile.ShardDir(shard), file)}
	if name.Suffix == segfile.ActiveSuffix || name.Suffix == segfile.SealedSuffix {
		return s, true
	}
	s.Retained = true
	_, err := fmt.Sscanf(name.Suffix, segmentSuffix, &s.Previous, &s.First, &s.Last)
	return s, err == nil && s.retainedPath() == s.Path
}

// IsSegment reports whether file is the name of a retained segment.
func IsSegment(file string) bool {
	s, ok := parseSegment(0, file)
	return ok && s.Retained
}

// Horizon says which segments of a shard should exist. The zero value means that the shard retains nothing.
type Horizon struct {
	Oldest uint64 // segments with lower numbers were deleted
	Time   int64  // their latest append time in Unix nanoseconds, or 0 if there were none
	Newest uint64 // the last segment that left the log, or 0
	// Previous left before Newest, whose name does not say so until it is retained.
	Previous uint64
}

// Exists reports whether h is not the zero value.
func (h Horizon) Exists() bool { return h.Oldest > 0 }

func (h Horizon) path(shard int) string {
	stem := segfile.Name{Number: h.Oldest}.Stem()
	return path.Join(segfile.ShardDir(shard), stem+fmt.Sprintf(horizonSuffix, h.Previous, h.Newest, h.Time))
}

// merge combines two horizons of a shard. An interrupted rename can leave both names.
func (h Horizon) merge(other Horizon) Horizon {
	return Horizon{
		Oldest: max(h.Oldest, other.Oldest), Time: max(h.Time, other.Time),
		Newest: max(h.Newest, other.Newest), Previous: max(h.Previous, other.Previous),
	}
}

func parseHorizon(file string) (Horizon, bool) {
	name, ok := segfile.ParseName(file)
	if !ok || name.Run != 0 {
		return Horizon{}, false
	}
	h := Horizon{Oldest: name.Number}
	_, err := fmt.Sscanf(name.Suffix, horizonSuffix, &h.Previous, &h.Newest, &h.Time)
	return h, err == nil && path.Base(h.path(0)) == file
}

// IsHorizon reports whether file is the name of a horizon.
func IsHorizon(file string) bool {
	_, ok := parseHorizon(file)
	return ok
}
