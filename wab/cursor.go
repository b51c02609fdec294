package wab

import (
	"path"
	"slices"
	"time"

	"github.com/weir-agent/weir/internal/storage/cursorfile"
	"github.com/weir-agent/weir/internal/storage/quarantine"
	"github.com/weir-agent/weir/internal/storage/recovery"
	"github.com/weir-agent/weir/internal/storage/segfile"
)

// cursorStore tracks how far a shard is confirmed, and persists it. Its fields are guarded by mu,
// except file, which is guarded by fileLock. Take fileLock first.
type cursorStore struct {
	*shardState
	cursorfile.Cursor
	changedAt  time.Time        // of the first change since the last save; zero if there was none
	storedAt   time.Time        // of the last sync; zero before the first, and after a failure
	drafted    bool             // the file has changes that are not synced
	stored     cursorfile.State // the file's contents, without marks
	loaded     cursorfile.State // its contents when the log was opened
	atStart    cursorfile.State // the same, but after the segments that spare files prove confirmed
	beforeSave func()           // may be nil

	unknown  bool          // the file could not be read when the log was opened
	fileLock chan struct{} // a mutex that can be used in a select
	file     cursorfile.File
}

// With Options.LazyCursorSync, a power failure takes the cursor back by at most this much.
const (
	maxDraftAge     = 30 * time.Second
	maxDraftRecords = 64
)

// changedLocked has the housekeeper save the cursor. Only the first change since a save wakes it, unless the
// change is urgent.
func (c *cursorStore) changedLocked() {
	first := c.changedAt.IsZero()
	if first {
		c.changedAt = time.Now()
	}
	signalIf(c.wakeHousekeeper, first || c.passedSegmentLocked())
}

// passedSegmentLocked reports whether a save is urgent, because a file cannot be reused until then.
func (c *cursorStore) passedSegmentLocked() bool {
	return c.segs.search(c.Next) > c.segs.search(c.stored.Next)
}

// saveDelay returns how long the next save can wait for further changes, such as the confirm of a record that
// was just synced.
func (c *cursorStore) saveDelay() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.changedAt.IsZero() || c.passedSegmentLocked() {
		return 0
	}
	return c.log.opts.CursorInterval - time.Since(c.changedAt)
}

// mayDraftLocked reports whether the sync of st can wait: little would be redelivered, and no file waits for
// its removal.
func (c *cursorStore) mayDraftLocked(st cursorfile.State) bool {
	syncedLately := !c.storedAt.IsZero() && time.Since(c.storedAt) < maxDraftAge
	if !syncedLately || st.Highest != c.stored.Highest || len(st.Finished) > 0 {
		return false
	}
	from, to := c.stored.Next, st.Next
	if from == to {
		return true
	}
	inActive := c.active != nil && from.Segment == c.active.number && to.Segment == c.active.number
	return inActive && to.Index-from.Index <= maxDraftRecords
}

// syncedPositionLocked returns the last record of the newest segment known to be fully synced, or the last synced one
// of a retired segment.
func (c *cursorStore) syncedPositionLocked() Position {
	for i := len(c.segs) - 1; i >= 0; i-- {
		f := c.segs[i]
		if f.isUnread() && f.number == c.atStart.Synced.Segment {
			return c.atStart.Synced
		}
		if f.failed == nil && f.synced == f.off && f.index > 0 && (f.phase == sealed || !f.recovered) {
			return Position{Segment: f.number, Index: f.index}
		}
		if f.phase == retired && !f.recovered && f.syncedIndex > 0 { // it gets no footer that would prove them
			return Position{Segment: f.number, Index: f.syncedIndex}
		}
	}
	return Position{}
}

// provesSynced reports whether an earlier run has noted that it synced all records of f.
func (c *cursorStore) provesSynced(f *segmentFile) bool {
	return c.atStart.Synced == Position{Segment: f.number, Index: f.index}
}

// saveLineage stores this run's lineage with the cursor as it was found, before the shard starts. A segment that was
// found unsealed may be a snapshot whose original went on writing. Once it is sealed, only the lineage says so.
//
// A cursor file that was missing or damaged stays as it is, because the next start must notice that too.
func (c *cursorStore) saveLineage() {
	isIntact := !c.unknown && c.file.Found() && !c.file.Damaged()
	if !isIntact || !slices.ContainsFunc(c.segs, (*segmentFile).awaitsFooter) {
		return
	}
	// The new lineage no longer expects the missing segments, so their reports must be durable first.
	err := c.log.folder.SyncDirs(".", quarantine.Dir)
	if err == nil {
		st := c.loaded
		st.Lineage = *c.lineage.Load()
		err = c.file.Save(st)
	}
	if err != nil { // The housekeeper tries again.
		c.Dirty = true
		c.faults.Record("cursor", err)
	}
}

// save persists the cursor if it has changed, or returns ErrClosed.
func (c *cursorStore) save() error { return c.lockAndWrite(false) }

// saveInBackground is like save, but obeys Options.LazyCursorSync.
func (c *cursorStore) saveInBackground() error { return c.lockAndWrite(c.log.opts.LazyCursorSync) }

func (c *cursorStore) lockAndWrite(lazy bool) error {
	select {
	case c.fileLock <- struct{}{}:
	case <-c.stop:
		return ErrClosed
	}
	defer func() { <-c.fileLock }()
	return c.write(lazy)
}

// write persists the cursor if it has changed. The caller holds fileLock.
func (c *cursorStore) write(lazy bool) error {
	c.mu.Lock()
	c.changedAt = time.Time{}
	st := cursorfile.State{
		Next: c.Next, Highest: c.lastNumber, Synced: c.syncedPositionLocked(),
		Marks: append([]Position(nil), c.Marks...), Finished: c.Finished, Note: c.Note,
		Lineage: *c.lineage.Load(),
	}
	draft := lazy && c.mayDraftLocked(st)
	changed := c.Dirty || st.Synced != c.stored.Synced
	syncIsDue := c.drafted && !draft
	if !changed && !syncIsDue {
		c.mu.Unlock()
		return nil
	}
	c.Dirty = false
	beforeSave := c.beforeSave
	moved := st.Next != c.stored.Next
	c.mu.Unlock()
	if moved && beforeSave != nil {
		beforeSave()
	}
	store := c.file.Save
	if draft {
		store = c.file.Draft
	}
	if err := store(st); err != nil {
		c.mu.Lock()
		c.Dirty = true
		c.storedAt = time.Time{}
		c.mu.Unlock()
		c.faults.Record("cursor", err)
		return err
	}
	c.mu.Lock()
	c.drafted = draft
	c.stored.Synced = st.Synced
	if !draft { // files are removed by these positions
		c.stored.Next, c.stored.Highest = st.Next, st.Highest
		c.storedAt = time.Now()
	}
	c.mu.Unlock()
	c.faults.Clear("cursor")
	return nil
}

// load reads the cursor file. An unreadable file is moved to quarantine, so that every record on
// disk is delivered again.
func (c *cursorStore) load() (state cursorfile.State, err error) {
	c.file = cursorfile.New(c.log.fs, c.path(recovery.CursorName), c.log.folder.Instance, c.number)
	err = c.log.folder.Retry(func() (err error) {
		state, err = c.file.Load()
		return err
	})
	if !segfile.IsReadError(err) {
		return state, err
	}
	c.faults.Record("cursor", err)
	c.unknown = true
	to := path.Join(quarantine.Dir, c.dir+"-"+recovery.CursorName)
	if err := c.log.folder.MoveAside(c.file.Name, to); err != nil {
		return state, err
	}
	return cursorfile.State{}, nil
}

// restore sets the cursor to state, clamped to the segments that exist.
func (c *cursorStore) restore(state cursorfile.State) {
	next, marks := state.Next, state.Marks
	if next.Segment > c.lastNumber+1 { // that segment never existed
		next, marks = Position{}, nil
	}
	if len(c.segs) == 0 {
		next, marks = Position{Segment: c.lastNumber + 1, Index: 1}, nil
	} else if first := (Position{Segment: c.segs[0].number, Index: 1}); next.Before(first) {
		next = first
	}
	c.Restore(next, marks)
	c.Note = state.Note
	if state.Next.Segment <= c.lastNumber+1 { // the segments after lastNumber will hold new records
		c.Finished = cursorfile.Clip(state.Finished, next, Position{Segment: c.lastNumber + 1})
	}
	for _, f := range c.leftovers {
		c.Dirty = c.Dirty || f.number > c.stored.Highest
	}
	for _, f := range c.segs {
		if f.number < next.Segment {
			f.harm = max(f.harm, suspect) // no reader will check it for damage
		}
	}
}
