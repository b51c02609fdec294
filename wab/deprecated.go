package wab

import (
	"time"

	"github.com/weir-agent/weir/wab/quarantine"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/segfile"
	"github.com/weir-agent/weir/wab/vfs"
)

// CorruptError reports the location of invalid data in a segment.
//
// Deprecated: Use [segfile.CorruptError].
type CorruptError = segfile.CorruptError

// Damage describes bytes that failed verification or could not be read.
//
// Deprecated: Use [segfile.Damage].
type Damage = segfile.Damage

// SegmentInfo describes a segment file.
//
// Deprecated: Use [segfile.Info].
type SegmentInfo = segfile.Info

// Quarantined is a stored damage report.
//
// Deprecated: Use [quarantine.Report].
type Quarantined = quarantine.Report

// Segments returns the segment files of all shards in order.
//
// Deprecated: Use [segfile.List].
func Segments(fsys vfs.FS) ([]SegmentInfo, error) { return segfile.List(fsys) }

// Walk calls found for each record and each damaged range of a segment.
//
// Deprecated: Use [segfile.Walk].
func Walk(fsys vfs.FS, info SegmentInfo, found func(r *record.Record, d *Damage) error) (SegmentInfo, error) {
	return segfile.Walk(fsys, info, found)
}

// Quarantine returns the damage reports.
//
// Deprecated: Use [quarantine.List].
func Quarantine(fsys vfs.FS) ([]Quarantined, error) { return quarantine.List(fsys) }

// Salvage calls found for each probable payload in a report's damaged bytes.
//
// Deprecated: Use [quarantine.Salvage].
func Salvage(fsys vfs.FS, q Quarantined, found func(payload []byte) error) (int, error) {
	return quarantine.Salvage(fsys, q, found)
}

// SyncBucket counts the syncs that took at most Upto and longer than the previous bucket's bound.
// Upto is 0 in the last bucket.
//
// Deprecated: Use the Buckets of [Stats.SyncTimes].
type SyncBucket struct {
	Upto  time.Duration
	Count uint64
}

// SyncQuantile returns an upper bound for quantile q of the sync times.
//
// Deprecated: Use st.SyncTimes.Quantile.
func (st *Stats) SyncQuantile(q float64) time.Duration { return st.SyncTimes.Quantile(q) }
