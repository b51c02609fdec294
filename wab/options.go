package wab

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/weir-agent/weir/internal/base/turn"
	"github.com/weir-agent/weir/internal/delivery/deliverylog"
	"github.com/weir-agent/weir/internal/storage/budget"
	"github.com/weir-agent/weir/internal/storage/chain"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/internal/storage/wallog"
	"github.com/weir-agent/weir/wab/vfs"
)

// Options configures a log. Zero fields get their defaults.
type Options struct {
	// FS is the data directory; default the one passed to Open.
	FS vfs.FS
	// Shards is the number of writable shards, 1 to 64; default 1. Others on disk are still read.
	Shards int
	// SegmentBytes is the size of a segment file, at least 64 KiB; default 16 MiB. It is capped at
	// an eighth of a shard's share of MaxBytes. An oversized record gets a larger segment.
	SegmentBytes int64
	// GrowSegments starts each run with segments of 256 KiB, which grow to SegmentBytes as they are used up. An idle
	// log then takes little space, and a busy one has a few more files.
	GrowSegments bool
	// GroupRecords and GroupBytes bound one group commit; defaults 16,384 records and 4 MiB.
	// A group holds at least one record, whatever its size.
	GroupRecords int
	GroupBytes   int64
	// MaxBytes caps the size of all segment files, including prepared ones; default 10 GiB, or 80 %
	// of the space available to the log at Open if that is less.
	MaxBytes int64
	// OtherBytes is the size of files outside the log that hold its records, such as dead letters. It counts as
	// available for the default of MaxBytes, so that records which have moved there do not lower that limit.
	OtherBytes int64
	// QuarantineBytes caps the quarantine; default a quarter of MaxBytes. When it is full, damaged
	// and unreadable segments stay in place and count against MaxBytes.
	QuarantineBytes int64
	// MinFreeBytes is the free disk space below which appends are refused; default 64 MiB. A
	// negative value disables the check.
	MinFreeBytes int64
	// Retention keeps the files of confirmed segments until their last record is this old; default 0, which
	// keeps none. They count against MaxBytes, and are deleted early when space is needed. Readers do not see them.
	Retention time.Duration
	// SyncInterval is how long Buffered records wait for a background fdatasync; default 200 ms.
	SyncInterval time.Duration
	// CursorInterval is how soon a confirm reaches the disk; default 500 ms. A confirm that moves
	// past a segment is saved at once.
	CursorInterval time.Duration
	// LazyCursorSync saves disk writes at low rates, for a reader whose destination deduplicates. The cursor is
	// written as usual, but synced only about every 30 s or 64 records, so a power failure redelivers that many.
	LazyCursorSync bool
	// RetryInterval is the delay before a failed background step is retried; default 1 s.
	RetryInterval time.Duration
	// ReadTimeout is how long reads of a segment may fail before readers skip the unreadable parts;
	// default 10 min. The whole file then moves to quarantine.
	ReadTimeout time.Duration
	// MaySkip, if not nil, decides in place of ReadTimeout whether readers skip unprocessed records that have been
	// unreadable since that time. It must not block, or call the log.
	MaySkip func(since time.Time) bool
	// MaxWriters limits the writers whose progress is kept, default 100,000, and WriterIdleTime is how
	// long it is kept after their last record, default 7 days. Writers with a value are exempt.
	// Those with a Naming never expire, and may be MaxWriters more.
	MaxWriters     int
	WriterIdleTime time.Duration
	// Now supplies the stored append times; default time.Now.
	Now func() time.Time
	// Rand supplies the directory id, the run id and nonces; default crypto/rand.
	Rand io.Reader
	// Codec compresses and encrypts groups; default neither.
	Codec *segment.Codec
	// Sources stores each record's source.
	Sources bool
	// WideSources is like Sources, and allows those above record.MaxSource. Segments then have version 3.
	WideSources bool
	// Admit, if not nil, is asked before each append of that many bytes, without locks held. If it
	// returns false, the append fails with ErrFull.
	Admit func(bytes int64) bool
	// Attest records sealed and removed segments in a hash chain, in each shard's chain.* files.
	Attest bool
	// Observer is notified of events.
	Observer Observer

	// Turns lets a simulation choose the order of the background goroutines.
	Turns turn.Scheduler
}

// Observer holds optional callbacks. They run without locks held, and must not block or call the
// log. If Damaged or Failed is nil, its events go to slog.Default, so that no loss is silent.
type Observer struct {
	// Synced is called after each successful fdatasync of a group, with its duration.
	Synced func(shard int, d time.Duration)
	// Failed is called when a step fails. Fault lists the steps.
	Failed func(shard int, step string, err error)
	// Attested is called with the new head and length of a shard's hash chain.
	Attested func(shard int, head chain.Sum, entries uint64)
	// Recovered is called when a failing step succeeds again.
	Recovered func(shard int, step string)
	// Damaged is called when bytes that fail verification are skipped.
	Damaged func(shard int, d segfile.Damage)
	// Skipping is called each time that recovery or a reader meets damage, before it goes past it. Unlike the
	// others, it may call the methods of a shard that do no I/O.
	Skipping func(shard int, d segfile.Damage)
	// RetainedLost is called when a retained segment goes before Options.Retention has passed: its space was needed,
	// or, if missing is set, another program has removed its file.
	RetainedLost func(shard int, address string, bytes int64, missing bool)
}

// Inclusive bounds of Options.
const (
	MaxShards       = segfile.MaxShards
	MinSegmentBytes = 64 << 10
	MaxGroupBytes   = segment.MaxGroupBytes / 2
)

const quarantineShare = 4

// Defaults returns the defaults that depend neither on the machine nor on other options.
func Defaults() Options {
	return Options{
		Shards: 1, SegmentBytes: 16 << 20, GroupRecords: 16 << 10, GroupBytes: 4 << 20, MinFreeBytes: 64 << 20,
		SyncInterval: 200 * time.Millisecond, CursorInterval: 500 * time.Millisecond, RetryInterval: time.Second,
		ReadTimeout: 10 * time.Minute, MaxWriters: 100_000, WriterIdleTime: 7 * 24 * time.Hour,
	}
}

func (o Options) fill() (Options, error) {
	d := Defaults()
	o.Sources = o.Sources || o.WideSources
	var faults []error
	fault := func(bad bool, format string, args ...any) {
		if bad {
			faults = append(faults, fmt.Errorf("wab: "+format, args...))
		}
	}
	setDefault(&o.Shards, d.Shards)
	setDefault(&o.SegmentBytes, d.SegmentBytes)
	setDefault(&o.GroupRecords, d.GroupRecords)
	setDefault(&o.GroupBytes, d.GroupBytes)
	setDefault(&o.MinFreeBytes, d.MinFreeBytes)
	setDefault(&o.SyncInterval, d.SyncInterval)
	setDefault(&o.CursorInterval, d.CursorInterval)
	setDefault(&o.RetryInterval, d.RetryInterval)
	setDefault(&o.ReadTimeout, d.ReadTimeout)
	setDefault(&o.MaxWriters, d.MaxWriters)
	setDefault(&o.WriterIdleTime, d.WriterIdleTime)
	fault(o.MaxWriters < 1 || o.WriterIdleTime < 0, "%d writers, idle for %v: both limits must be positive",
		o.MaxWriters, o.WriterIdleTime)
	fault(o.Shards < 1 || o.Shards > MaxShards, "shard count %d: must be 1 to %d", o.Shards, MaxShards)
	fault(o.SegmentBytes < MinSegmentBytes, "segment size %d: must be at least %d", o.SegmentBytes, MinSegmentBytes)
	fault(o.GroupRecords < 1, "group record limit %d: must be at least 1", o.GroupRecords)
	fault(o.GroupBytes < 1 || o.GroupBytes > MaxGroupBytes, "group size %d: must be 1 to %d",
		o.GroupBytes, MaxGroupBytes)
	fault(o.MaxBytes < 0 || o.QuarantineBytes < 0, "negative cap: log %d, quarantine %d", o.MaxBytes,
		o.QuarantineBytes)
	fault(o.SyncInterval < 0 || o.CursorInterval < 0 || o.RetryInterval < 0 || o.ReadTimeout < 0,
		"negative interval")
	fault(o.Retention < 0, "Retention is %v; it must not be negative", o.Retention)
	o.Observer = o.Observer.withDefaults()
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Rand == nil {
		o.Rand = rand.Reader
	}
	return o, errors.Join(faults...)
}

func (o Observer) withDefaults() Observer {
	log := deliverylog.Limited(slog.Default())
	if o.Damaged == nil {
		o.Damaged = func(shard int, d segfile.Damage) { wallog.Damaged(log, shard, d) }
	}
	if o.Failed == nil {
		o.Failed = func(shard int, step string, err error) { wallog.Failed(log, shard, step, err) }
	}
	return o
}

// capBytes fills in the options that depend on disk space. space includes the log's own files, so
// that a backlog does not shrink the cap at the next start.
func (o *Options) capBytes(space int64) {
	if o.MaxBytes == 0 {
		o.MaxBytes = budget.DefaultMaxBytes(space)
	}
	setDefault(&o.QuarantineBytes, o.MaxBytes/quarantineShare)
	o.SegmentBytes = max(MinSegmentBytes, min(o.SegmentBytes, budget.MaxSegmentBytes(o.MaxBytes, o.Shards)))
	o.SegmentBytes = segment.SectorUp(o.SegmentBytes)
}

func setDefault[T comparable](v *T, def T) {
	var zero T
	if *v == zero {
		*v = def
	}
}
