package wab

import (
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/weir-agent/weir/internal/storage/quarantine"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/wab/vfs"
)

// damageHandler quarantines damage and tracks read errors. A failed read is not damage: readers
// wait for up to Options.ReadTimeout (wab/README.md, "What a read error does").
type damageHandler struct {
	*shardState
	cursor *cursorStore
}

// report quarantines damage in f. Nothing is copied from a partial segment, which is moved whole.
func (h damageHandler) report(f *segmentFile, src vfs.File, d segfile.Damage) error {
	if h.isPartial(f) {
		src, d.Unreadable = nil, true
	}
	return h.quarantine(src, d)
}

// quarantine saves a report and a copy of the damaged bytes, and counts the damage if it is new.
func (h damageHandler) quarantine(src vfs.File, d segfile.Damage) error {
	d.Found = h.now()
	if skipping := h.log.opts.Observer.Skipping; skipping != nil {
		skipping(h.number, d)
	}
	var err error
	if src != nil {
		err = quarantine.CheckCapacity(h.log.fs, d.Length, h.log.limits.quarantineBytes.Load())
	}
	fresh := false
	if err == nil {
		fresh, err = quarantine.Keep(h.log.fs, src, &d)
	}
	if err != nil {
		h.faults.Record("quarantine",
			&segfile.CorruptError{Segment: d.Segment, Offset: d.Offset, Reason: d.Reason, Err: err})
		return err
	}
	h.faults.Clear("quarantine")
	if !fresh {
		return nil
	}
	h.mu.Lock()
	h.stats.damaged++
	h.stats.lost += max(d.Lost, 0)
	h.mu.Unlock()
	if obs := h.log.opts.Observer.Damaged; obs != nil {
		h.faults.Enqueue(func() { obs(h.number, d) })
	}
	return nil
}

// verify scans a confirmed segment and quarantines any damage.
func (h damageHandler) verify(f *segmentFile) error {
	file, err := h.openRead(f)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("wab: verify %s: %w", f.name, err)
	}
	defer file.Close() // read only
	found := func(d segfile.Damage) error { return h.report(f, file, d) }
	if f.harm == unusable {
		return found(segfile.Damage{
			Segment: f.addr, Length: f.size, FirstIndex: 1, Lost: -1, Reason: "the header and all groups are corrupt",
		})
	}
	h.mu.Lock()
	synced := f.provenEnd()
	h.mu.Unlock()
	scanner := segment.NewScanner(f.header.Nonce, segment.HeaderBytes, 1, f.off)
	scanner.Codec = h.log.opts.Codec
	if err := segfile.Verify(file, scanner, f.addr, f.index, synced, found); err != nil {
		return fmt.Errorf("wab: verify %s: %w", f.name, err)
	}
	return nil
}

// keepWhole moves f's file to quarantine.
func (h damageHandler) keepWhole(f *segmentFile) error {
	err := quarantine.CheckCapacity(h.log.fs, f.size, h.log.limits.quarantineBytes.Load())
	h.mu.Lock()
	skipped := h.stats.damaged > 0 || h.log.skipped[f.addr] || h.faults.Totals()["quarantine"] > 0
	h.mu.Unlock()
	if err == nil && !skipped {
		_ = quarantine.Settle(h.log.fs, h.dir, f.stemName()) // otherwise its records may be delivered again
	}
	if err == nil {
		f.name, err = quarantine.Move(h.log.fs, h.dir, f.stemName(), f.name, f.header)
	}
	if err != nil {
		return fmt.Errorf("wab: move %s to quarantine: %w", f.name, err)
	}
	return nil
}

// readFails records a failed read of f, and reports whether f is now partial.
func (h damageHandler) readFails(f *segmentFile, err error) (partial bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.faults.Record("read", err)
	if f.failingSince.IsZero() {
		f.failingSince = time.Now()
	}
	since := f.failingSince
	if locked, ok := errors.AsType[*segment.MissingKeyError](err); ok { // all segments share the wait for a key
		if first, known := h.log.opts.Codec.Missing()[locked.ID]; known && first.Before(since) {
			since = first
		}
	}
	isOver := time.Since(since) >= h.log.opts.ReadTimeout
	if maySkip := h.log.opts.MaySkip; maySkip != nil && f.fate(h.cursor.Next) == waits {
		isOver = maySkip(since)
	}
	if isOver {
		f.giveUpReading()
	}
	return f.isPartial()
}

// readWorks clears f's read failure, after a successful read or when f is no longer needed.
func (h damageHandler) readWorks(f *segmentFile) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.readWorksLocked(f)
}

func (h damageHandler) readWorksLocked(f *segmentFile) {
	f.failingSince = time.Time{}
	if h.segs.first(func(f *segmentFile) bool { return !f.failingSince.IsZero() }) == nil {
		h.faults.Clear("read")
	}
}

func (h damageHandler) isPartial(f *segmentFile) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return f.isPartial()
}
