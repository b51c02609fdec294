package wab

import (
	"cmp"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/weir-agent/weir/wab/vfs"
)

// limits holds the options that SetLimits changes, directly or as their defaults.
type limits struct {
	maxBytes, segmentBytes, quarantineBytes atomic.Int64
	minFreeBytes                            atomic.Int64

	space int64 // the most that was available to the log when it was opened, or at a call of SetLimits
}

// SetLimits changes Options.MaxBytes and Options.MinFreeBytes. It deletes no record: a log that is over its new
// limit refuses appends until enough records are confirmed. The default limit rises if more space has become
// available. Calls must not overlap.
func (l *Log) SetLimits(maxBytes, minFreeBytes int64) error {
	if maxBytes < 0 {
		return fmt.Errorf("wab: set limits: MaxBytes is %d; it must not be negative", maxBytes)
	}
	if free, _, err := l.folder.Space(); err == nil && len(l.shards) > 0 { // otherwise the last measurement holds
		l.limits.space = max(l.limits.space, free+l.diskBytes())
	}
	o := l.opts
	o.MaxBytes = maxBytes
	o.capBytes(l.limits.space)
	if before := l.limits.segmentBytes.Swap(o.SegmentBytes); o.SegmentBytes < before {
		for _, s := range l.shards { // while the old limit leaves room for a new segment
			s.shrink()
		}
	}
	l.limits.maxBytes.Store(o.MaxBytes)
	l.limits.quarantineBytes.Store(o.QuarantineBytes)
	minFreeBytes = cmp.Or(minFreeBytes, Defaults().MinFreeBytes)
	l.limits.minFreeBytes.Store(minFreeBytes)
	l.folder.SetMinFree(minFreeBytes)
	for _, s := range l.shards {
		s.preparer.retryNow()
	}
	return nil
}

// retryNow makes the next append wait for a new attempt at a segment, instead of failing like the last one.
func (p *preparer) retryNow() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.err = nil
	signal(p.wakePreparer)
	signal(p.wakeHousekeeper)
}

// shrink has the segments that are not full yet replaced by smaller ones. Space is freed by whole segments, so an
// active segment that is larger than the limit would keep the log full for good.
func (s *Shard) shrink() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.writable {
		return
	}
	s.preparer.beforeShrink = s.flushGatheringLocked
	for s.preparer.beforeShrink != nil && !s.closed {
		if s.preparer.awaitSegmentLocked() != nil { // the next attempt replaces them
			return
		}
	}
}

func (s *Shard) flushGatheringLocked() {
	for s.commit.gather != nil {
		s.commit.flushLocked(s.commit.gather)
	}
}

// retireOversized closes the active segment and removes the unused ones, if shrink has asked for that. It runs
// between preparations, so that none of them adds a segment of the old size.
func (p *preparer) retireOversized() {
	p.mu.Lock()
	if p.beforeShrink == nil || p.closed {
		p.mu.Unlock()
		return
	}
	p.beforeShrink()
	p.beforeShrink = nil
	p.retiredUpTo = p.lastNumber
	if p.active != nil {
		p.active.stopWriting()
		p.active = nil
	}
	next, spare := p.next, p.spare
	p.next = nil
	p.spare = nil
	signal(p.wakeHousekeeper)
	p.mu.Unlock()

	if next != nil {
		p.faults.Record("prepare", errors.Join(next.file.Close(), vfs.RemoveAny(p.log.fs, next.name)))
	}
	for _, f := range spare {
		p.faults.Record("prepare", vfs.RemoveAny(p.log.fs, f.name))
	}
}
