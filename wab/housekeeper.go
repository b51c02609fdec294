package wab

import (
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"syscall"
	"time"

	"github.com/weir-agent/weir/internal/base/beat"
	"github.com/weir-agent/weir/internal/base/stages"
	"github.com/weir-agent/weir/internal/base/turn"
	"github.com/weir-agent/weir/internal/storage/chain"
	"github.com/weir-agent/weir/internal/storage/quarantine"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/wab/vfs"
)

// spareFiles is the number of confirmed segment files kept for reuse.
const spareFiles = 2

// housekeeper does the work that no producer waits for: it syncs Buffered records, seals segments,
// saves the cursor and removes confirmed segments. Every step can be repeated after an error or a
// crash. Its own fields need no lock: only its goroutine uses them, and shutdown after that exits.
type housekeeper struct {
	*shardState
	commit   *committer
	preparer *preparer
	cursor   *cursorStore
	damage   damageHandler
	loader   loader
	evidence *chain.Recorder // nil without Options.Attest

	lastFailure     time.Time
	retainedChecked time.Time

	work     stages.Counter // has a step for each round, and for each segment in it
	removing sync.Mutex     // held by removeConfirmed, and taken by Log.Erase
}

// run repeats runOnce until the shard stops.
func (h *housekeeper) run(own turn.Turn) {
	// Start with a signal: an already expired timer crashes the race detector under synctest.
	signal(h.wakeHousekeeper)
	timer := time.NewTimer(h.log.opts.RetryInterval)
	defer timer.Stop()
	h.lastFailure = time.Now().Add(-h.log.opts.RetryInterval)
	for own.Await(h.stop, h.wakeHousekeeper, timer.C) {
		if wait := h.runOnce(); wait > 0 {
			timer.Reset(wait)
		}
		h.work.Step()
	}
}

// runOnce does the steps that are due, and returns the longest time to wait before the next call.
// After a failure, every step except the sync pauses for RetryInterval.
func (h *housekeeper) runOnce() time.Duration {
	h.log.checkFolder()
	h.faults.Notify()
	wait := earlier(h.commit.syncBuffered(), beat.Delay(maxCheckPause-beat.Interval))
	if pause := h.log.opts.RetryInterval - time.Since(h.lastFailure); pause > 0 {
		return earlier(wait, pause)
	}
	h.closeExpired()
	failed := h.loader.retryUnread()
	failed = h.restoreRemoved() || failed
	if h.evidence != nil && (h.attestStart() || h.attested(h.evidence.Write())) {
		failed = true
	}
	failed = h.sealClosed() || failed
	failed = h.saveProgress() || failed
	if due := h.cursor.saveDelay(); due > 0 {
		wait = earlier(wait, due)
	} else {
		err := h.cursor.saveInBackground()
		if isNoSpace(err) {
			err = h.freeSpace(err)
		}
		if err != nil && !errors.Is(err, ErrClosed) {
			failed = true
		}
	}
	failed = h.removeConfirmed(false) || failed
	h.expireRetained()
	h.endPastFaults()
	if failed {
		h.lastFailure = time.Now()
	}
	if failed || len(h.faults.Active()) > 0 || h.log.LowSpace() {
		wait = earlier(wait, h.log.opts.RetryInterval)
	}
	h.faults.Notify()
	return wait
}

// faultMemory is how long a step that is not retried counts as failing, so that a monitor can see it.
const faultMemory = 10 * time.Second

// endPastFaults clears the faults that only new records would otherwise clear. A failed write, sync or seal retires
// its segment and is not retried. If the disk is still broken, preparing the next segment fails too.
func (h *housekeeper) endPastFaults() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.preparer.acceptingLocked() && h.writable {
		return
	}
	for _, step := range []string{"write", "sync", "seal"} {
		h.faults.ClearAfter(step, max(faultMemory, 2*h.log.opts.RetryInterval))
	}
	// A search may have failed on records that delivery had read already.
	if f := h.active; f != nil && !f.failingSince.IsZero() {
		isConfirmed := !h.cursor.Next.Before(Position{Segment: f.number, Index: f.index + 1})
		if isConfirmed && !f.isPartial() {
			h.damage.readWorksLocked(f)
		}
	}
}

// shutdown does a last round of housekeeping, after all other work on the shard has stopped.
func (h *housekeeper) shutdown() error {
	h.mu.Lock()
	if h.active != nil {
		h.active.stopWriting()
	}
	next := h.preparer.next
	h.preparer.next = nil
	h.mu.Unlock()

	h.cursor.fileLock <- struct{}{} // never released: this is the last save
	before, _ := h.faults.Last()
	if next != nil { // it never held a record
		h.faults.Record("remove", errors.Join(next.file.Close(), vfs.RemoveAny(h.log.fs, next.name)))
	}
	h.dropEmpty()
	if h.evidence != nil {
		h.attestStart()
	}
	h.restoreRemoved()
	h.sealClosed()
	h.restoreRemoved() // in case a file was deleted during sealing
	h.saveProgress()
	err := h.cursor.write(false)
	h.removeConfirmed(true)
	if h.evidence != nil {
		h.attested(h.evidence.Write())
		h.faults.Record("attest", h.evidence.Close())
	}
	h.faults.Record("cursor", h.cursor.file.Close())
	h.closeFiles()
	h.faults.Notify()
	if n, last := h.faults.Last(); err == nil && n != before {
		err = fmt.Errorf("wab: %s: cleanup is incomplete; nothing is lost: %w", h.dir, last)
	}
	return err
}

// dropEmpty removes the active segment if it never held a record.
func (h *housekeeper) dropEmpty() {
	h.mu.Lock()
	f := h.active
	h.active = nil
	if f == nil || f.index > 0 || f.failed != nil {
		h.mu.Unlock()
		return
	}
	h.segs = h.segs.without(f)
	h.mu.Unlock()
	h.faults.Record("remove", errors.Join(f.file.Close(), vfs.RemoveAny(h.log.fs, f.name)))
}

// closeFiles closes the retired files, which are the only ones still open.
func (h *housekeeper) closeFiles() {
	for _, f := range h.segs {
		if f.file != nil {
			h.faults.Record("remove", f.file.Close())
			f.file = nil
		}
	}
}

// sealClosed seals every segment that is closed and synced.
func (h *housekeeper) sealClosed() (failed bool) {
	for {
		h.mu.Lock()
		f := h.segs.first(func(f *segmentFile) bool { return f.sealable() && f != h.commit.upgrading })
		h.mu.Unlock()
		if f == nil {
			return failed
		}
		if err := h.seal(f); err != nil {
			h.faults.Record("seal", err)
			return true
		}
		h.faults.Clear("seal")
		h.work.Step()
	}
}

// seal writes the footer, then truncates, syncs and renames the file. The rename is the commit
// point. No other goroutine writes or syncs a segment that is closed and synced.
func (h *housekeeper) seal(f *segmentFile) error {
	h.dropUnlinked(f)
	file := f.file
	if file == nil {
		var err error
		if file, err = h.log.fs.Open(f.name); err != nil {
			return fmt.Errorf("wab: seal %s: %w", f.name, err)
		}
	}
	size, err := h.writeFooter(f, file)
	if err == nil {
		err = file.Truncate(size)
	}
	isMapped := errors.Is(err, syscall.EBUSY) // by a virus scanner, for example
	if err == nil {
		err = h.syncSealed(f, file, size)
	}
	if err != nil {
		err = fmt.Errorf("wab: seal %s: %w", f.name, errors.Join(err, file.Close()))
		h.mu.Lock()
		f.retire(retired, err) // still readable; sealed after the next start
		f.file = nil
		h.mu.Unlock()
		if isMapped { // the records are synced, so nothing is wrong with the file or the disk
			return nil
		}
		return err
	}
	name := h.path(f.stemName() + segfile.SealedSuffix)
	if err := segfile.Rename(h.log.fs, f.name, name, f.header); err != nil {
		h.mu.Lock()
		f.file = file
		h.mu.Unlock()
		return fmt.Errorf("wab: seal %s: %w", f.name, err)
	}
	h.mu.Lock()
	f.name, f.size, f.phase, f.file = name, size, sealed, nil
	h.stats.sealed++
	h.mu.Unlock()
	if err := errors.Join(file.Close(), h.log.fs.SyncDir(h.dir)); err != nil {
		return fmt.Errorf("wab: seal %s: %w", f.name, err) // if a crash undoes the rename, it is sealed again
	}
	return nil
}

// writeFooter completes a file that has the groups of f. It returns the end of the footer.
func (h *housekeeper) writeFooter(f *segmentFile, file vfs.File) (size int64, err error) {
	at := segment.SectorUp(f.off)
	foot := segment.Footer{Records: f.index, End: f.off, First: f.first, Last: f.last}
	h.mu.Lock()
	foot.Back, foot.BackRecords = h.segs.predecessor(f)
	h.mu.Unlock()
	_, err = file.WriteAt(segment.AppendFooter(nil, foot, f.header.Nonce, at), at)
	return at + segment.FooterBytes, err
}

// syncSealed syncs and attests a complete file, which may then get its sealed name.
func (h *housekeeper) syncSealed(f *segmentFile, file vfs.File, size int64) error {
	if err := file.SyncData(); err != nil || h.evidence == nil {
		return err
	}
	return h.attestSealed(f, file, size)
}

// sealUnproved seals a copy of each recovered segment whose end is not proved synced, before the shard
// starts. A footer says that all records are on the disk, so a nacked record that is only in the page
// cache would count as lost after a power cut.
//
// If the copy fails, as on a full disk, the segment is later sealed in place. That may count too many
// losses, but it syncs the Buffered records and frees the unused space.
func (h *housekeeper) sealUnproved() {
	for _, f := range h.segs {
		if !f.awaitsFooter() || h.cursor.provesSynced(f) {
			continue
		}
		err := h.sealCopy(f)
		if err == nil {
			continue
		}
		err = fmt.Errorf("wab: copy %s, whose end may not be on the disk: %w", f.name, err)
		h.faults.Record("seal", err)
		if errors.Is(err, errCopyRemains) { // seal would remove the original, although the copy's name may not be durable
			f.retire(retired, err)
		}
	}
}

// errCopyRemains means that a failed copy may still have the segment's sealed name.
var errCopyRemains = errors.New("the copy cannot be removed")

// sealCopy replaces a recovered segment with a sealed copy, before the shard starts.
//
// Syncing the file itself would prove nothing: if a sync failed in the run that wrote it, the kernel
// serves those pages from memory and never writes them. Nor may they be written again in place,
// because a torn write would then damage acked records.
func (h *housekeeper) sealCopy(f *segmentFile) error {
	original, err := h.log.fs.OpenRead(f.name)
	if err != nil {
		return err
	}
	defer original.Close() // read only
	if h.evidence != nil {
		h.attestStart()
	}
	var size int64
	name := h.path(f.stemName() + segfile.SealedSuffix)
	err = vfs.WriteFile(h.log.fs, name, func(file vfs.File) error {
		if err := quarantine.CopyRange(file, original, 0, f.off); err != nil {
			return err
		}
		size, err = h.writeFooter(f, file)
		if err != nil {
			return err
		}
		return h.syncSealed(f, file, size)
	})
	if err != nil {
		if e := vfs.RemoveAny(h.log.fs, name); e != nil { // the rename may have happened
			return fmt.Errorf("%w; %w: %w", err, errCopyRemains, e)
		}
		return err
	}
	h.faults.Record("remove", vfs.RemoveAny(h.log.fs, f.name)) // if it stays, the next start removes it
	f.name = name
	f.size = size
	f.phase = sealed
	h.stats.sealed++
	return nil
}

// removeConfirmed recycles or removes the segments before the stored cursor. A segment that waits for
// room in the quarantine goes on waiting in the next run, so it does not make the shutdown fail.
func (h *housekeeper) removeConfirmed(shutdown bool) (failed bool) {
	h.removing.Lock()
	defer h.removing.Unlock()
	h.beginRetention()
	failed = h.removeLeftovers()
	h.mu.Lock()
	stored := h.cursor.stored.Next
	h.mu.Unlock()
	skip := map[*segmentFile]bool{} // segments that could not be removed
	for {
		f, spare := h.nextToRemove(stored, skip)
		if f == nil {
			if !failed {
				h.faults.Clear("remove")
			}
			return failed
		}
		err := h.discard(f, spare)
		h.work.Step()
		if errors.Is(err, fs.ErrNotExist) { // already deleted from outside
			err, spare = nil, false
		}
		if err != nil {
			if !shutdown || !errors.Is(err, quarantine.ErrFull) {
				h.faults.Record("remove", err)
			}
			skip[f], failed = true, true
			continue
		}
		h.unlist(f, spare)
	}
}

// unlist drops a segment from the list after its file was removed or became a spare.
func (h *housekeeper) unlist(f *segmentFile, spare bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.segs = h.segs.without(f)
	if !f.failingSince.IsZero() {
		h.damage.readWorksLocked(f)
	}
	h.log.used.Add(-f.bytes())
	if spare {
		h.preparer.spare = append(h.preparer.spare, f)
	}
	signal(h.wakePreparer) // it may be waiting for space
}

// freeSpace truncates confirmed segments until the cursor can be saved: a copy-on-write file system
// needs free space even to overwrite a file. Until then their .spare suffix marks them as
// confirmed.
func (h *housekeeper) freeSpace(err error) error {
	h.mu.Lock()
	confirmed := h.cursor.Next
	h.mu.Unlock()
	skip := map[*segmentFile]bool{}
	for isNoSpace(err) && h.log.retained.Free(1) {
		err = h.cursor.save()
	}
	for isNoSpace(err) {
		f, _ := h.nextToRemove(confirmed, skip)
		if f == nil {
			return err
		}
		if e := h.empty(f); e != nil {
			h.faults.Record("remove", e)
			skip[f] = true
			continue
		}
		h.unlist(f, false)
		h.mu.Lock()
		f.phase = emptied
		h.mu.Unlock()
		h.leftovers = append(h.leftovers, f)
		err = h.cursor.save()
	}
	return err
}

// empty renames a confirmed segment to .spare and truncates it.
func (h *housekeeper) empty(f *segmentFile) error {
	if err := h.discard(f, true); err != nil {
		return err
	}
	file, err := h.log.fs.Open(f.name)
	if err == nil {
		err = errors.Join(file.Truncate(0), file.Close())
	}
	if err != nil {
		return fmt.Errorf("wab: truncate %s: %w", f.name, err)
	}
	return nil
}

// nextToRemove returns the first segment entirely before confirmed, and whether to reuse its file.
func (h *housekeeper) nextToRemove(confirmed Position, skip map[*segmentFile]bool) (f *segmentFile, spare bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, f := range h.segs {
		switch fate := f.fate(confirmed); {
		case fate == waits:
			return nil, false
		case fate != stays && !skip[f]:
			size := h.log.limits.segmentBytes.Load()
			fits := f.size > size/2 && f.size <= size
			reuses := h.log.retained.Period() == 0 && h.log.erasures.Load() == 0
			wanted := h.writable && len(h.preparer.spare) < spareFiles && reuses
			return f, fate == reusable && fits && wanted
		}
	}
	return nil, false
}

// discard removes or retains a segment's file, or turns it into a spare. A suspect segment is verified first.
func (h *housekeeper) discard(f *segmentFile, spare bool) error {
	h.mu.Lock()
	unsure, partial := f.harm >= suspect, f.isPartial()
	h.mu.Unlock()
	partial = partial || h.log.skipped[f.addr]
	if unsure && !partial {
		err := h.damage.verify(f)
		if segfile.IsReadError(err) {
			partial = h.damage.readFails(f, err)
		}
		if err != nil && !partial {
			return err
		}
	}
	if h.evidence != nil {
		h.attest(chain.Entry{Kind: chain.Removed, Number: f.number, Run: f.run})
	}
	if f.index > 0 {
		h.log.retained.Announce(h.number, f.number)
	}
	if partial {
		if err := h.damage.keepWhole(f); err != nil {
			return err
		}
		h.damage.readWorks(f)
		return nil
	}
	h.mu.Lock()
	file := f.file
	f.file = nil
	h.mu.Unlock()
	if file != nil {
		h.faults.Record("remove", file.Close()) // a retired file
	}
	if !spare {
		if h.retain(f) {
			return nil
		}
		if err := vfs.RemoveAny(h.log.fs, f.name); err != nil {
			return fmt.Errorf("wab: remove %s: %w", f.name, err)
		}
		return nil // no directory sync: if a crash restores the file, it is removed again
	}
	// An earlier attempt may have failed after the rename.
	if name := h.path(f.stemName() + segfile.SpareSuffix); f.name != name {
		if err := segfile.Rename(h.log.fs, f.name, name, f.header); err != nil {
			return fmt.Errorf("wab: recycle %s: %w", f.name, err)
		}
		f.name = name
	}
	// The rename must be durable before the file is overwritten.
	if err := h.log.fs.SyncDir(h.dir); err != nil {
		return fmt.Errorf("wab: recycle %s: %w", f.name, err)
	}
	return nil
}

// removeLeftovers removes empty segment files once the saved cursor covers them. Until then their
// names are the only proof that a number was used, or that freeSpace truncated a confirmed segment.
func (h *housekeeper) removeLeftovers() (failed bool) {
	h.mu.Lock()
	stored, next := h.cursor.stored.Highest, h.cursor.stored.Next
	h.mu.Unlock()
	var rest []*segmentFile
	for _, f := range h.leftovers {
		if f.number > stored || f.phase == emptied && next.Before(Position{Segment: f.number, Index: f.index + 1}) {
			rest = append(rest, f)
			continue
		}
		if err := vfs.RemoveAny(h.log.fs, f.name); err != nil {
			h.faults.Record("remove", fmt.Errorf("wab: remove %s: %w", f.name, err))
			rest, failed = append(rest, f), true
		}
	}
	h.leftovers = rest
	return failed
}

// restoreRemoved rescues acked records from segments that were deleted while open, and would vanish
// when the process exits. It copies each from its descriptor to a new file with the same name.
func (h *housekeeper) restoreRemoved() (failed bool) {
	h.findRemoved()
	for {
		h.mu.Lock()
		f := h.segs.first((*segmentFile).lostName)
		h.mu.Unlock()
		if f == nil {
			return false
		}
		if err := h.restoreFile(f); err != nil {
			h.faults.Record("restore", err)
			return true
		}
		h.mu.Lock()
		f.phase = retired
		h.mu.Unlock()
		h.faults.Clear("restore")
	}
}

// findRemoved retires idle segments that were deleted. The committer checks the ones it writes to.
func (h *housekeeper) findRemoved() {
	var files []*segmentFile
	var lastWritten []written
	h.mu.Lock()
	for _, f := range h.segs {
		if f.file != nil && f.index > 0 && f.failed == nil {
			files = append(files, f)
			lastWritten = append(lastWritten, f.lastWrittenLocked())
		}
	}
	h.mu.Unlock()
	for i, f := range files {
		if err := lastWritten[i].checkName(h.log.fs); errors.Is(err, ErrRemoved) {
			h.mu.Lock()
			h.commit.retireLocked(f, "restore", fmt.Errorf("wab: %s: %w", f.name, err))
			h.mu.Unlock()
		}
	}
}

func (h *housekeeper) restoreFile(f *segmentFile) error {
	err := vfs.WriteFile(h.log.fs, f.name, func(dst vfs.File) error {
		return quarantine.CopyRange(dst, f.file, 0, f.off)
	})
	if err != nil {
		return fmt.Errorf("wab: restore %s: %w", f.name, err)
	}
	return nil
}

// newEvidence returns the writer of the shard's hash chain (wab/README.md, "Evidence").
func (h *housekeeper) newEvidence() *chain.Recorder {
	return &chain.Recorder{
		FS: h.log.fs, Dir: h.dir, Shard: h.number, Now: h.now,
		Wrote: func(head chain.Sum, entries uint64) {
			if f := h.log.opts.Observer.Attested; f != nil {
				f(h.number, head, entries)
			}
			h.faults.Clear("attest")
		},
	}
}

// attestStart compares the segments on disk with the hash chain, once per run.
func (h *housekeeper) attestStart() (failed bool) {
	if h.evidence.Reconciled() {
		return false
	}
	h.mu.Lock()
	segs, confirmed := append(segmentList(nil), h.segs...), h.cursor.Next
	h.mu.Unlock()
	var onDisk []chain.Segment
	for _, f := range append(segs, h.leftovers...) {
		seg := chain.Segment{Number: f.number, Run: f.run, Size: f.size}
		if f.recovered && f.phase == sealed { // only the housekeeper changes the phase of those
			seg.Open = func() (vfs.File, error) {
				h.work.Step()
				return h.openRead(f)
			}
		}
		onDisk = append(onDisk, seg)
	}
	return h.attested(h.evidence.Reconcile(onDisk, confirmed.Segment))
}

// attestSealed records a segment in the chain before it is renamed. Only read errors are returned.
func (h *housekeeper) attestSealed(f *segmentFile, file vfs.File, size int64) error {
	if h.evidence.Disabled {
		return nil
	}
	sum, err := chain.SumOf(file, size)
	if err != nil {
		return err
	}
	h.attest(chain.Entry{Kind: chain.Sealed, Number: f.number, Run: f.run, Size: size, Sum: sum})
	return nil
}

// attest appends an entry to the chain. If the write fails, the entry is kept and retried.
func (h *housekeeper) attest(e chain.Entry) {
	h.evidence.Add(e)
	h.attested(h.evidence.Write())
}

func (h *housekeeper) attested(err error) (failed bool) {
	h.faults.Record("attest", err)
	return err != nil
}

func earlier(a, b time.Duration) time.Duration {
	if a == 0 || b < a {
		return b
	}
	return a
}

func isNoSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}
