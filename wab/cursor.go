package wab

import (
	"path"

	"github.com/weir-agent/weir/wab/cursorfile"
	"github.com/weir-agent/weir/wab/quarantine"
	"github.com/weir-agent/weir/wab/recovery"
	"github.com/weir-agent/weir/wab/segfile"
)

// cursorStore tracks how far a shard is confirmed, and persists it. Its fields are guarded by mu,
// except file, which is guarded by fileLock. Take fileLock first.
type cursorStore struct {
	*shardState
	cursorfile.Cursor
	// saveRequested is set once a sync has woken the housekeeper to save the new synced position.
	saveRequested bool
	stored        cursorfile.State // the file's contents, without marks
	atStart       cursorfile.State // its contents when the log was opened
	beforeSave    func()           // may be nil

	unknown  bool          // the file could not be read when the log was opened
	fileLock chan struct{} // a mutex that can be used in a select
	file     cursorfile.File
}

// saveCanWait reports whether there are changes to save, and none is urgent. A move past a
// segment is urgent: its file cannot be reused until the cursor is saved.
func (c *cursorStore) saveCanWait() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	changed := c.Dirty || c.syncedPositionLocked() != c.stored.Synced
	passed := c.segs.search(c.Next) > c.segs.search(c.stored.Next)
	return changed && !passed
}

// syncedPositionLocked returns the last record of the newest segment known to be fully synced.
func (c *cursorStore) syncedPositionLocked() Position {
	for i := len(c.segs) - 1; i >= 0; i-- {
		f := c.segs[i]
		if f.isUnread() && f.number == c.atStart.Synced.Segment {
			return c.atStart.Synced
		}
		if f.failed == nil && f.synced == f.off && f.index > 0 && (f.phase == sealed || !f.recovered) {
			return Position{Segment: f.number, Index: f.index}
		}
	}
	return Position{}
}

// save persists the cursor if it has changed, or returns ErrClosed.
func (c *cursorStore) save() error {
	select {
	case c.fileLock <- struct{}{}:
	case <-c.stop:
		return ErrClosed
	}
	defer func() { <-c.fileLock }()
	return c.write()
}

// write persists the cursor if it has changed. The caller holds fileLock.
func (c *cursorStore) write() error {
	c.mu.Lock()
	c.saveRequested = false
	st := cursorfile.State{
		Next: c.Next, Highest: c.lastNumber, Synced: c.syncedPositionLocked(),
		Marks: append([]Position(nil), c.Marks...), Finished: c.Finished, Note: c.Note,
	}
	if !c.Dirty && st.Synced == c.stored.Synced {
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
	if err := c.file.Save(st); err != nil {
		c.mu.Lock()
		c.Dirty = true
		c.mu.Unlock()
		c.faults.Record("cursor", err)
		return err
	}
	c.mu.Lock()
	c.stored.Synced, c.stored.Next, c.stored.Highest = st.Synced, st.Next, st.Highest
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
