package wab

import (
	"cmp"
	"io/fs"
	"slices"
	"strings"

	"github.com/weir-agent/weir/internal/storage/cursorfile"
	"github.com/weir-agent/weir/internal/storage/lineage"
	"github.com/weir-agent/weir/internal/storage/recovery"
	"github.com/weir-agent/weir/internal/storage/retained"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/wab/internal/foreign"
	"github.com/weir-agent/weir/wab/vfs"
)

// loader recovers the segments of earlier runs. It runs in Open, and later on the housekeeper's
// goroutine for segments that could not be read.
type loader struct {
	*shardState
	cursor *cursorStore
	damage damageHandler
}

// load builds the segment list and the cursor from the shard's directory. Repairs are left to the
// housekeeper. A fresh directory gets a cursor file, so a missing one always means it was lost.
func (l loader) load(fresh bool) error {
	entries, err := l.log.folder.List(l.dir)
	if err != nil {
		return err
	}
	highestNamed := highestNumber(entries)
	entries = l.log.retained.Load(l.number, entries)
	state, err := l.cursor.load()
	if err != nil {
		return err
	}
	if fresh {
		if err := l.cursor.file.Create(state); err != nil {
			return err
		}
	}
	l.lastNumber, l.cursor.stored.Highest = state.Highest, state.Highest
	switch { // without the cursor file, skip past any number that may have been used
	case !l.cursor.file.Found():
		l.lastNumber = l.unusedNumber()
	case l.cursor.file.Damaged():
		l.lastNumber += cursorfile.LostNumbers
	}
	readers, readersReach := l.readReaders(entries)
	l.lastNumber = max(l.lastNumber, highestNamed, readersReach)
	judge := foreign.NewJudge(state, readers)
	listed := namesWith(entries, segfile.SealedSuffix, segfile.ActiveSuffix)
	entries, err = l.setAsideForeign(entries, judge)
	if err != nil {
		return err
	}
	past := lineage.Past{Lineage: state.Lineage, Next: state.Next, Synced: state.Synced, LastNumber: l.lastNumber}
	l.cursor.loaded = state
	state.Next = l.passSpares(state.Next, entries)
	l.cursor.atStart = state
	found, err := l.scanner().Read(entries)
	if err != nil {
		return err
	}
	l.lineage.Store(new(lineageOf(past, found, l.log.run)))
	for _, r := range found.Segments {
		f := l.adopt(r)
		l.log.used.Add(f.bytes())
		l.segs = append(l.segs, f)
		if f.isUnread() {
			l.damage.readFails(f, r.Unread)
		}
	}
	for _, r := range found.Empty {
		l.leftovers = append(l.leftovers, l.adopt(r))
	}
	l.reportAllMissing(listed, judge)
	l.cursor.restore(state)
	l.beginRetention()
	for _, f := range l.segs {
		if !f.isUnread() {
			l.stats.countFound(f, l.cursor.Next)
		}
	}
	return nil
}

// highestNumber returns the highest number of a segment file in any state.
func highestNumber(entries []vfs.Entry) (highest uint64) {
	for _, e := range entries {
		if name, ok := segfile.ParseName(e.Name); ok && !retained.IsHorizon(e.Name) {
			highest = max(highest, name.Number)
		}
	}
	return highest
}

// passSpares returns next, or the later position that a spare file proves.
func (l loader) passSpares(next Position, entries []vfs.Entry) Position {
	unconfirmed := slices.DeleteFunc(namesWith(entries, segfile.SealedSuffix, segfile.ActiveSuffix),
		func(name segfile.Name) bool { return name.Number < next.Segment })
	for _, spare := range namesWith(entries, segfile.SpareSuffix) {
		l.cursor.Dirty = true // the spare file is removed after the next save
		if proved := foreign.AfterSpare(spare, unconfirmed); next.Before(proved) {
			next = proved
		}
	}
	return next
}

func lineageOf(past lineage.Past, found recovery.Found, run uint64) lineage.Lineage {
	var segments []lineage.Segment
	for _, r := range found.Segments {
		segments = append(segments, lineage.Segment{Name: r.Name, Records: r.Records})
	}
	return lineage.New(past, segments, run)
}

// readReaders returns the cursors of individual readers, and the highest segment number in them. A reader can
// wait at a segment that never got a record, and whose number nothing else remembers. It would skip the
// records of any new segment below that.
func (l loader) readReaders(entries []vfs.Entry) (cursors []cursorfile.State, highest uint64) {
	for _, e := range entries {
		if !strings.HasPrefix(e.Name, recovery.CursorName+".") || !e.Mode.IsRegular() {
			continue
		}
		file := cursorfile.New(l.log.fs, l.path(e.Name), l.log.folder.Instance, l.number)
		st, err := file.Load()
		_ = file.Close() // it was only read
		if err != nil {  // its reader may have more luck
			highest = max(highest, l.unusedNumber())
		}
		highest = max(highest, st.Next.Segment)
		for _, route := range st.Routes {
			highest = max(highest, route.From.Segment)
		}
		cursors = append(cursors, st)
	}
	return cursors, highest
}

// unusedNumber returns a segment number above any that a lost file may have named.
func (l loader) unusedNumber() uint64 { return uint64(max(0, l.now().UnixMicro())) }

// scanner returns a scanner for the shard's directory.
func (l loader) scanner() *recovery.Scanner {
	return &recovery.Scanner{
		FS: l.log.fs, Dir: l.dir, Shard: l.number, Codec: l.log.opts.Codec, GroupBytes: l.log.opts.GroupBytes,
		Cursor: l.cursor.atStart, CursorLost: l.cursor.file.Damaged() || !l.cursor.file.Found(),
		Skipped: func(address string) bool { return l.log.skipped[address] },
		Report:  l.damage.quarantine, Failed: l.faults.Record,
		Ignored: func(name, why string) {
			l.mu.Lock()
			l.stats.ignored++
			l.mu.Unlock()
			l.faults.Record("ignored", &segfile.CorruptError{
				Segment: l.path(name), Reason: why + ": left alone", Err: fs.ErrInvalid,
			})
		},
	}
}

// adopt converts a recovered segment to a segmentFile.
func (l loader) adopt(r *recovery.Segment) *segmentFile {
	f := l.describe(r.Number, r.Run)
	f.name, f.size, f.phase, f.recovered = r.Path, r.Size, closed, true
	f.header, f.first, f.last, f.torn, f.before = r.Header, r.First, r.Last, r.Torn, r.Before
	f.last = cmp.Or(f.last, l.now().UnixNano()) // 0 if the last group header is damaged
	f.first = cmp.Or(f.first, f.last)
	switch f.failed = r.Untouched; {
	case r.Emptied:
		f.phase = emptied
	case r.Sealed():
		f.phase = sealed
	case r.Untouched != nil:
		f.phase = retired
	}
	switch {
	case r.Untouched != nil:
		f.harm = untouched
	case r.Unusable:
		f.harm = unusable
	case r.Suspect:
		f.harm = suspect
	}
	if r.Unread != nil {
		f.reads, f.off, f.tail = unread, r.End, r.End
	} else {
		f.setEnd(r.End, r.Records)
	}
	if r.Partial {
		f.giveUpReading()
	}
	return f
}

// reportAllMissing checks the segments that the cursor and the footers name. listed includes the foreign segments,
// which are in the quarantine by now.
func (l loader) reportAllMissing(listed []segfile.Name, judge foreign.Judge) {
	if newest := l.cursor.atStart.Synced; newest.Segment > 0 {
		l.reportMissing(Position{Segment: newest.Segment, Index: newest.Index + 1}, false)
	}
	for _, f := range l.segs {
		otherHistory := judge.IsUnknown(segfile.Name{Number: f.number, Run: f.run})
		isPrevious := func(name segfile.Name) bool { return name.Number == f.before.Segment }
		if !otherHistory || !slices.ContainsFunc(listed, isPrevious) {
			l.reportMissing(f.before, otherHistory)
		}
	}
}

// reportMissing reports the segment that ends at end if it should exist but does not. Its records
// count as both found and lost, so that the totals add up. otherHistory means that a cursor which a merge
// has overwritten may have confirmed them.
func (l loader) reportMissing(end Position, otherHistory bool) {
	isRecycled := slices.ContainsFunc(l.leftovers, func(f *segmentFile) bool {
		return f.phase == emptied && f.number >= end.Segment
	})
	if l.cursor.unknown || end.Segment == 0 || isRecycled {
		return
	}
	has := func(number uint64) bool {
		f := l.segmentFrom(Position{Segment: number})
		return f != nil && f.number == number
	}
	scanner := l.scanner()
	scanner.CursorLost = scanner.CursorLost || otherHistory
	for _, d := range scanner.Missing(end, has) {
		l.mu.Lock()
		before := l.stats.lost
		l.mu.Unlock()
		_ = l.damage.quarantine(nil, d) // it records its own error
		l.mu.Lock()
		l.stats.found += uint64(l.stats.lost - before)
		l.mu.Unlock()
	}
}

// retryUnread retries the segments that could not be read when the log was opened.
func (l loader) retryUnread() (failed bool) {
	next := func(after uint64) *segmentFile {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.segs.first(func(f *segmentFile) bool { return f.isUnread() && f.number > after })
	}
	for old := next(0); old != nil; old = next(old.number) {
		scanner := l.scanner()
		r := scanner.Describe(old.name, segfile.Name{Number: old.number, Run: old.run, Suffix: old.suffix()}, old.size)
		r.Partial = l.damage.isPartial(old)
		held, err := scanner.Examine(r)
		switch {
		case err == nil:
			counted := lineage.Segment{Name: r.Name, Records: r.Records}
			l.lineage.Store(new(lineage.WithCount(*l.lineage.Load(), counted)))
			l.replaceUnread(old, l.adopt(r), held)
			continue
		case r.Partial: // even the readable parts are unusable
			err = l.giveUp(old, err)
		default:
			l.damage.readFails(old, err)
		}
		failed = failed || err != nil
	}
	return failed
}

// replaceUnread replaces the placeholder old with f. held reports whether f has records.
func (l loader) replaceUnread(old, f *segmentFile, held bool) {
	l.mu.Lock()
	i := l.segs.search(Position{Segment: old.number})
	l.log.used.Add(f.bytes() - old.bytes())
	if held {
		if f.number < l.cursor.Next.Segment {
			f.harm = max(f.harm, suspect)
		}
		l.segs[i] = f
		l.stats.countFound(f, l.cursor.Next)
	} else {
		l.segs = l.segs.without(old)
		l.leftovers = append(l.leftovers, f)
	}
	l.damage.readWorksLocked(old)
	l.arrived.Broadcast()
	l.mu.Unlock()
	l.reportMissing(f.before, false)
}

// giveUp moves a completely unreadable segment to quarantine and drops it from the list.
func (l loader) giveUp(f *segmentFile, cause error) error {
	first := uint64(1)
	l.mu.Lock()
	if next := l.cursor.Next; next.Segment == f.number {
		first = next.Index
	}
	l.mu.Unlock()
	d := segfile.Damage{
		Segment: f.addr, Length: f.size, FirstIndex: first, Lost: -1,
		Reason: "the segment cannot be read: " + cause.Error(), Unreadable: true,
	}
	if err := l.damage.quarantine(nil, d); err != nil {
		return err
	}
	if err := l.damage.keepWhole(f); err != nil {
		l.faults.Record("quarantine", err)
		return err
	}
	l.mu.Lock()
	l.segs = l.segs.without(f)
	l.log.used.Add(-f.bytes())
	l.damage.readWorksLocked(f)
	l.arrived.Broadcast()
	l.mu.Unlock()
	return nil
}
