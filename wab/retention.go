package wab

import (
	"time"

	"github.com/weir-agent/weir/internal/storage/budget"
	"github.com/weir-agent/weir/internal/storage/retained"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/wab/vfs"
)

// SetRetention changes Options.Retention. Segments that it no longer covers are deleted in the background. A
// negative period counts as 0.
func (l *Log) SetRetention(period time.Duration) {
	l.retained.SetPeriod(max(period, 0))
	for _, s := range l.shards {
		signal(s.wakeHousekeeper)
	}
}

// Retained returns the size of the retained segments, and a whole second since which the directory has every
// record. since is zero if there are no records, or if retention is off. Retained does no I/O.
func (l *Log) Retained() (bytes int64, since time.Time) {
	sum := l.retained.Summary()
	oldest := sum.Oldest
	for _, s := range l.shards {
		s.mu.Lock()
		f := s.segs.first(func(f *segmentFile) bool { return f.index > 0 })
		if f != nil && (oldest == 0 || f.first < oldest) {
			oldest = f.first
		}
		s.mu.Unlock()
	}
	if oldest == 0 || l.retained.Period() == 0 {
		return sum.Bytes, time.Time{}
	}
	afterHorizon := sum.Horizon + int64(time.Second)
	return sum.Bytes, time.Unix(0, max(oldest, afterHorizon)).Truncate(time.Second)
}

// reclaimableFS counts retained segments as free space, so that they never cause a refusal.
type reclaimableFS struct {
	vfs.FS
	retained *retained.Store
}

func (r reclaimableFS) Space() (free, total int64, err error) {
	reclaimable := r.retained.Summary().Bytes // first, so that a file that is deleted meanwhile is not missed
	free, total, err = r.FS.Space()
	return free + reclaimable, total, err
}

// trimRetained deletes retained segments until a new file of that size fits within MaxBytes and the reserve.
func (l *Log) trimRetained(size int64) {
	held := l.retained.Summary().Bytes
	if held == 0 {
		return
	}
	disk := budget.Disk{
		MaxBytes: l.limits.maxBytes.Load(), MinFreeBytes: l.limits.minFreeBytes.Load(),
		SegmentBytes: l.limits.segmentBytes.Load(), LogBytes: l.diskBytes(), RetainedBytes: held,
	}
	if free, total, err := l.fs.Space(); err == nil {
		disk.Free = free
		disk.Total = total
	}
	l.retained.Trim(disk.ForRetained() - size)
}

// retainedLost implements retained.Store.Lost.
func (l *Log) retainedLost(s retained.Segment, missing bool) {
	if f := l.opts.Observer.RetainedLost; f != nil {
		f(s.Shard, s.Address(), s.Size, missing)
	}
}

// createSegment is like segfile.Create, and takes the space from retained segments if necessary.
func (l *Log) createSegment(plan segfile.Plan) (file vfs.File, name string, size int64, err error) {
	l.trimRetained(plan.Size)
	for {
		file, name, size, err = segfile.Create(l.fs, plan)
		if !isNoSpace(err) || !l.retained.Free(plan.Size) { // a quota does not show in the free space
			return file, name, size, err
		}
		plan.Spare, plan.Filled = "", 0 // Create has removed it
	}
}

// beginRetention gives the shard a horizon, if retention is on and it has none.
func (s *shardState) beginRetention() {
	if s.log.retained.Period() == 0 {
		return
	}
	s.mu.Lock()
	deletedUntil := s.now().UnixNano()
	if len(s.segs) > 0 {
		deletedUntil = s.segs[0].first - 1
	}
	nothingDeleted := s.lastNumber == 0 || len(s.segs) > 0 && s.segs[0].number == 1
	if nothingDeleted {
		deletedUntil = 0
	}
	s.mu.Unlock()
	s.log.retained.Begin(s.number, deletedUntil)
}

// retain hands a confirmed segment to the store, and reports whether the store has accepted it.
func (h *housekeeper) retain(f *segmentFile) bool {
	if f.index == 0 {
		return false
	}
	kept, err := h.log.retained.Keep(f.name, retained.Segment{
		Shard: h.number, Number: f.number, Run: f.run, Size: f.size, First: f.first, Last: f.last,
	})
	h.faults.Record("retain", err)
	return kept
}

// closeExpired ends an active segment that is older than the retention period. On a quiet shard, its confirmed
// records would otherwise stay until it is full.
func (h *housekeeper) closeExpired() {
	period := h.log.retained.Period()
	if period == 0 {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	f := h.active
	canRotate := f != nil && !h.closed && h.commit.gather == nil && h.preparer.next != nil
	if !canRotate {
		return
	}
	hasConfirmed := f.recordsFrom(h.cursor.Next) < f.index
	age := h.now().Sub(f.clocks.AppendTime(1, f.first))
	if hasConfirmed && age >= max(period, time.Second) {
		h.preparer.activateLocked()
	}
}

// expireRetained deletes the retained segments that are too old or take too much space, and notices those that
// were removed.
func (h *housekeeper) expireRetained() {
	if time.Since(h.retainedChecked) >= maxCheckPause {
		h.retainedChecked = time.Now()
		h.log.retained.Verify(h.number)
	}
	h.log.trimRetained(0)
	if err := h.log.retained.Expire(h.number); err != nil {
		h.faults.Record("retain", err)
		return
	}
	h.faults.Clear("retain")
}
