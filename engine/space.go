package engine

import (
	"cmp"
	"context"
	"math"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/base/beat"
	"github.com/weir-agent/weir/internal/base/turn"
	"github.com/weir-agent/weir/internal/storage/budget"
	"github.com/weir-agent/weir/wab"
)

// SetLimits changes MaxBytes and MinFreeBytes of Options.WAL. maxBytes must not be negative.
func (e *Engine) SetLimits(maxBytes, minFreeBytes int64) {
	e.limiting.Lock()
	defer e.limiting.Unlock()
	e.maxBytes = maxBytes
	e.minFree.Store(minFreeBytes)
	e.applyLimitsLocked()
}

func (e *Engine) applyLimitsLocked() {
	_ = e.wal.SetLimits(e.maxBytes, e.minFree.Load()) // fails only for a negative size
	if e.opts.LimitsChanged != nil {
		e.opts.LimitsChanged()
	}
}

func (e *Engine) isNearlyFull() bool {
	disk := budget.Disk{LogBytes: e.wal.UsedBytes(), MinFreeBytes: e.minFreeBytes()}
	disk.Free, disk.Total, _ = e.data.Space() // a failure counts as no space, so the limit is computed again
	return disk.IsNearlyFull()
}

func (e *Engine) minFreeBytes() int64 { return cmp.Or(e.minFree.Load(), wab.Defaults().MinFreeBytes) }

// followFreedSpace raises the default limit of the WAL, which is a share of the available space. After a start on a
// nearly full disk, the WAL would otherwise refuse records however much space becomes free. After any other start, that
// space is left to other programs.
func (e *Engine) followFreedSpace(ctx context.Context, own turn.Turn) {
	if !e.startedNearlyFull {
		return
	}
	for most := int64(0); own.Sleep(ctx, beat.Delay(0)); {
		if !e.limitCanRise() { // spares an idle process the system calls
			continue
		}
		free, _, err := e.data.Space()
		if available := free + e.wal.UsedBytes(); err == nil && available > most {
			most = available
			e.limiting.Lock()
			e.applyLimitsLocked()
			e.limiting.Unlock()
		}
	}
}

func (e *Engine) limitCanRise() bool {
	e.limiting.Lock()
	defer e.limiting.Unlock()
	isDefault := e.maxBytes == 0
	return isDefault && e.wal.MaxBytes() < budget.DefaultMaxBytes(math.MaxInt64)
}

// RoomOnDisk returns how many more bytes of Blocked or Spilled records the file system has room for.
func (e *Engine) RoomOnDisk(kind deadletter.Kind) int64 {
	disk := budget.Disk{MaxBytes: e.wal.MaxBytes(), LogBytes: e.wal.UsedBytes()}
	disk.MinFreeBytes = e.minFreeBytes()
	largest := budget.MaxSegmentBytes(disk.MaxBytes, len(e.wal.Writable()))
	disk.SegmentBytes = min(cmp.Or(e.opts.WAL.SegmentBytes, wab.Defaults().SegmentBytes), largest)
	disk.RetainedBytes, _ = e.wal.Retained()
	disk.Free, disk.Total, _ = e.data.Space() // both stay 0 if the file system does not report them
	if kind == deadletter.Blocked {
		return disk.ForBlocked()
	}

	var spill budget.Spill
	var inLog, withoutSpill int64 // of the sink that is furthest behind
	for _, d := range e.Deliveries {
		left := d.account.Undelivered()
		ownInLog, _ := left.DiskBytes()
		inLog = max(inLog, ownInLog)
		withoutSpill = max(withoutSpill, left.LimitBytes())
		if spilled := left.Spill(); spilled != nil {
			spill.FileBytes += spilled.FileBytes
		}
	}
	spill.LogBytes = withoutSpill - inLog
	return disk.ForSpill(spill)
}
