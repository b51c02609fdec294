// Package wallog words the log output about damage and failures in a write-ahead log. The daemon, package spool and a
// log without an observer share it.
package wallog

import (
	"log/slog"

	"github.com/weir-agent/weir/internal/storage/segfile"
)

// Torn reports whether d looks like a write that a crash cut short: nothing shows that its bytes were
// ever synced, and no record is missing.
func Torn(d segfile.Damage) bool { return !d.Durable && !d.Unreadable && d.Lost == 0 }

// Damaged logs bytes that were skipped.
func Damaged(log *slog.Logger, shard int, d segfile.Damage) {
	switch {
	case d.Unreadable:
		log.Error("skipped unreadable records; they are delivered once they can be read", "shard", shard,
			"segment", d.Segment, "records", d.Lost, "reason", d.Reason)
	case Torn(d):
		log.Warn("skipped an incomplete write, as a crash leaves one; a copy is in quarantine", "shard", shard,
			"segment", d.Segment, "offset", d.Offset, "bytes", d.Length)
	default:
		log.Error("skipped damaged data; a copy is in quarantine", "shard", shard, "segment", d.Segment,
			"offset", d.Offset, "bytes", d.Length, "records_lost", d.Lost, "reason", d.Reason)
	}
}

// Failed logs a step that has failed.
func Failed(log *slog.Logger, shard int, step string, err error) {
	log.Error("log operation failed", "shard", shard, "step", step, "error", err)
}
