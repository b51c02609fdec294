package wab

import (
	"errors"
	"fmt"
	"time"

	"github.com/weir-agent/weir/internal/base/event"
	"github.com/weir-agent/weir/internal/base/turn"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/wab/internal/folder"
	"github.com/weir-agent/weir/wab/vfs"
)

// urgentBytes is the size at which zero-filling may stop if a producer is waiting for the segment.
const urgentBytes = 4 << 20

// With Options.GrowSegments, a segment has segmentGrowth times the size of those that the run has used up, and at
// least firstSegmentBytes.
const (
	firstSegmentBytes = 256 << 10
	segmentGrowth     = 8
)

// preparer creates the next segment in the background, so that rotation needs no I/O on the commit
// path. Its fields are guarded by mu.
type preparer struct {
	*shardState
	next      *segmentFile   // prepared: its name and header are on stable storage
	spare     []*segmentFile // confirmed files available for reuse
	wantBytes int64          // minimum capacity of the next segment, for a large record
	ended     event.Event    // a preparation has finished
	awaited   bool           // a producer is waiting on ended
	err       error          // result of the last preparation
	// beforeShrink is set while Shard.shrink is pending. It ends the group that is gathering.
	beforeShrink func()
	retiredUpTo  uint64 // the last segment number before the latest shrink
	usedUpBytes  int64  // the total size of the segments that activateLocked has replaced

	ofProducers turn.Turn // a producer takes it after it has awaited a segment; it never changes
}

// run prepares segments until the shard stops.
func (p *preparer) run(own turn.Turn) {
	signal(p.wakePreparer)
	retry := time.NewTimer(p.log.opts.RetryInterval)
	defer retry.Stop()
	for own.Await(p.stop, p.wakePreparer, retry.C) {
		p.retireOversized()
		if err := p.prepareNext(); err != nil {
			retry.Reset(p.log.opts.RetryInterval)
		}
	}
}

// prepareNext creates the next segment, if one is needed.
func (p *preparer) prepareNext() error {
	p.mu.Lock()
	if !p.writable || p.closed {
		p.mu.Unlock()
		return nil
	}
	want := p.wantBytes
	if p.next != nil && (want == 0 || p.next.holds(want)) {
		p.doneLocked(nil)
		p.mu.Unlock()
		return nil
	}
	small := p.next
	p.next = nil
	p.lastNumber++
	number := p.lastNumber
	var spare *segmentFile
	if n := len(p.spare); n > 0 && p.spare[n-1].size >= sizeFor(want) {
		spare = p.spare[n-1]
		p.spare = p.spare[:n-1]
	}
	p.mu.Unlock()

	if small != nil { // never used, and too small for a large record
		p.faults.Record("prepare", errors.Join(small.file.Close(), vfs.RemoveAny(p.log.fs, small.name)))
	}
	f, err := p.makeSegment(number, spare, want)

	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case errors.Is(err, ErrFull):
		p.wantBytes = 0
		p.doneLocked(ErrFull)
		return err
	case err != nil:
		p.wantBytes = 0 // the append that wanted a larger one gets the error, too
		p.faults.Record("prepare", err)
		p.doneLocked(withoutSegment(err))
		return err
	}
	p.next = f
	if p.active == nil { // no group gathers without an active segment
		p.activateLocked()
	}
	p.faults.Clear("prepare")
	p.doneLocked(nil)
	return nil
}

// withoutSegment returns the error for appends while the next segment cannot be created. It always matches ErrNoSpace,
// but only a full disk is called that.
func withoutSegment(cause error) error {
	if isNoSpace(cause) {
		return fmt.Errorf("%w: %w", ErrNoSpace, cause)
	}
	return alsoMatching{cause, ErrNoSpace}
}

// alsoMatching has the text of its error, and matches another one too.
type alsoMatching struct {
	error
	other error
}

func (e alsoMatching) Unwrap() []error { return []error{e.error, e.other} }

// makeSegment creates a segment, reusing spare if it is not nil. On error it leaves no file behind.
func (p *preparer) makeSegment(number uint64, spare *segmentFile, want int64) (*segmentFile, error) {
	f := p.describe(number, p.log.run)
	plan := segfile.Plan{
		Dir: p.dir, Awaited: p.segmentAwaited, MinSize: max(urgentBytes, sizeFor(want)), Outrun: p.outrun,
	}
	if spare != nil {
		plan.Spare, plan.Filled = spare.name, spare.size
	}
	err := p.plan(&plan, f, want)
	if err == nil {
		f.file, f.name, f.size, err = p.log.createSegment(plan)
	} else if spare != nil {
		err = errors.Join(err, vfs.RemoveAny(p.log.fs, spare.name))
	}
	if err != nil {
		return nil, fmt.Errorf("wab: create segment %d of %s: %w", number, p.dir, err)
	}
	f.header = plan.Header
	f.pristine = spare == nil
	f.setEnd(segment.HeaderBytes, 0)
	return f, nil
}

// plan chooses the size and the header of f.
func (p *preparer) plan(plan *segfile.Plan, f *segmentFile, want int64) error {
	plan.Size = max(p.usualSize(), sizeFor(want))
	// Shrink the segment if it would exceed MaxBytes.
	if room := p.log.limits.maxBytes.Load() - p.log.diskBytes(); plan.Size > room && plan.Size > plan.Filled {
		plan.Size = max(room/segment.SectorBytes*segment.SectorBytes, plan.Filled)
		if plan.Size < max(MinSegmentBytes, sizeFor(want)) {
			return ErrFull
		}
	}
	if err := p.log.folder.CheckSpace(plan.Size - plan.Filled); err != nil {
		return err
	}
	random, err := folder.RandomID(p.log.opts.Rand)
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	plan.Header = segment.Header{
		Run: f.run, Shard: uint32(p.number), Number: f.number,
		Nonce: segment.MakeNonce(random, f.run, f.number), Created: p.now().UnixNano(),
		Extended: p.log.opts.Sources || p.log.opts.Codec.Packs() || p.wantProgress,
		Progress: p.wantProgress || p.log.opts.WideSources,
	}
	return nil
}

// usualSize returns the size of the next segment, unless a record needs more or the log has less.
func (p *preparer) usualSize() int64 {
	full := p.log.limits.segmentBytes.Load()
	if !p.log.opts.GrowSegments {
		return full
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return min(full, max(firstSegmentBytes, segmentGrowth*p.usedUpBytes))
}

func (p *preparer) segmentAwaited() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.closed || p.awaited || p.active == nil
}

// outrun reports whether a producer waits because the active segment is used up.
func (p *preparer) outrun() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.awaited && p.active != nil && p.active.index > 0
}

// rotateLocked activates the prepared segment if it holds n bytes. Otherwise it releases mu and
// waits for one, and the caller must try again. No group may be gathering.
func (p *preparer) rotateLocked(n int64) error {
	if p.next == nil || !p.next.holds(n) {
		p.wantBytes = max(p.wantBytes, n)
		return p.awaitSegmentLocked()
	}
	p.activateLocked()
	return nil
}

// activateLocked closes the active segment and replaces it with the prepared one.
func (p *preparer) activateLocked() {
	if p.active != nil {
		p.usedUpBytes += p.active.size
		p.active.stopWriting()
	}
	p.active, p.next = p.next, nil
	now := p.now()
	p.active.clocks = p.active.clocks.Read(now, 1)
	p.active.first, p.active.last = now.UnixNano(), now.UnixNano()
	p.segs = append(p.segs, p.active)
	p.wantBytes = 0
	signal(p.wakePreparer)
	signal(p.wakeHousekeeper)
}

// awaitSegmentLocked releases mu until the current preparation finishes, and returns its error.
func (p *preparer) awaitSegmentLocked() error {
	if p.err != nil {
		return p.err // retried in the background
	}
	p.beginWaitLocked()
	defer p.endWaitLocked()
	p.awaited = true
	ch := p.ended.Next()
	signal(p.wakePreparer)
	p.mu.Unlock()
	select {
	case <-ch:
	case <-p.stop:
	}
	p.ofProducers.Wait()
	p.mu.Lock()
	if p.next == nil {
		return p.err
	}
	return nil
}

// roomLocked returns the error that a group of n bytes would get for lack of a segment. unallocated is what
// the log's files leave of MaxBytes.
func (p *preparer) roomLocked(n, unallocated int64) error {
	for _, f := range []*segmentFile{p.active, p.next} {
		if f != nil && f.holds(n) {
			return nil
		}
	}
	if p.err != nil || p.next == nil {
		return p.err
	}
	// The prepared segment would be replaced by a spare, or by a new file.
	spareHolds := len(p.spare) > 0 && p.spare[len(p.spare)-1].size >= sizeFor(n)
	if !spareHolds && unallocated+p.next.size < sizeFor(n) {
		return ErrFull
	}
	return nil
}

// acceptingLocked reports whether a segment is available for appends, or is being prepared.
func (p *preparer) acceptingLocked() bool {
	return p.writable && !p.closed && !p.log.folder.Moved() &&
		(p.err == nil || p.active != nil && p.active.holds(segment.GroupHeaderBytes))
}

// doneLocked publishes the result of a preparation.
func (p *preparer) doneLocked(err error) {
	p.err = err
	p.awaited = false
	p.ended.Broadcast()
}

// sizeFor returns the minimum size of a segment that holds a group of want bytes.
func sizeFor(want int64) int64 {
	return segment.SectorUp(segment.HeaderBytes+want) + 2*footerRoom
}
