// Package cursorfile is a part of package wab, which programs use instead.
//
// It stores how far the records of a shard are confirmed.
package cursorfile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"path"
	"slices"

	"github.com/weir-agent/weir/internal/storage/lineage"
	"github.com/weir-agent/weir/internal/storage/readback"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/wab/vfs"
)

const (
	// MaxMarks is how many marks a slot holds.
	MaxMarks = 64
	// LostNumbers is how many segment numbers to skip after a slot is lost. The slots' Highest
	// values always differ by less, and no segment file is removed before a slot covers its number.
	LostNumbers = 1000
)

// The file has two slots. Each save overwrites and syncs the older one, so it needs no free space
// and a torn write leaves the other slot intact. The cursor is only a hint: if it is lost, records
// are redelivered, never skipped.
//
//	 0  8  magic "weir-cur"     40  8  next record: index       72  4  number of marks
//	 8  8  generation           48  8  highest segment number   76  4  0
//	16  8  instance             56  8  synced up to: segment    80  .. marks: segment u64, index u64
//	24  8  shard                64  8  synced up to: index       .. 4  CRC-32C of all before it
//	32  8  next record: segment
//
// That is version 1 of a slot. finished.go describes version 2, sources.go version 3, lineage.go
// version 4, and received.go version 5. note.go describes what follows the slots.
const (
	magic      = "weir-cur"
	slotBytes  = 4096
	fixedBytes = 80
	markBytes  = 16
)

// State is the contents of one slot.
type State struct {
	Next    segfile.Position // the first unconfirmed record
	Highest uint64           // the highest segment number used
	Synced  segfile.Position // the last record known to be on stable storage
	Marks   []segfile.Position
	// Finished lists, in ascending order, the ranges after Next that are already processed.
	Finished []Range
	// Routes lists the sources that a consumer takes, in ascending order. It is empty for the log's own cursor.
	Routes []Route
	// Receipts has what a consumer had finished after Next when it gained a source. Releases before 1.8.0 stored none.
	Receipts []Receipt
	Note     Note
	// Lineage says whose segments the positions refer to. Releases before 1.5.0 stored none.
	Lineage lineage.Lineage
}

// Cursor is an in-memory cursor.
type Cursor struct {
	Next  segfile.Position // the first unconfirmed record
	Marks []segfile.Position
	Dirty bool // changed since the last save
	// Finished is as in State. It is replaced, never modified.
	Finished []Range
	Note     Note
}

// Move advances the cursor to pos, never backwards, and copies up to MaxMarks marks.
func (p *Cursor) Move(pos segfile.Position, marks []segfile.Position) {
	if p.Next.Before(pos) {
		p.Next = pos
	}
	p.Marks = append(p.Marks[:0], marks[:min(len(marks), MaxMarks)]...)
	p.Dirty = true
}

// Restore sets the cursor to next, and keeps only the marks after it.
func (p *Cursor) Restore(next segfile.Position, marks []segfile.Position) {
	p.Next = next
	p.Marks = slices.DeleteFunc(slices.Clone(marks), func(m segfile.Position) bool { return !next.Before(m) })
}

// File is a shard's cursor file. It is not safe for concurrent use.
type File struct {
	// Name is the path within the data directory.
	Name string

	fsys       vfs.FS
	file       vfs.File // nil until loaded or created
	instance   uint64
	shard      int
	generation uint64
	damaged    bool
	hasNotes   bool
	unsynced   bool // the last write was a draft or has failed, so the other slot must stay intact
	slots      [2]slotState
}

// New returns a File without opening it. instance is the id of the data directory; slots with
// another id are invalid.
func New(fsys vfs.FS, name string, instance uint64, shard int) File {
	return File{Name: name, fsys: fsys, instance: instance, shard: shard}
}

// Found reports whether a slot was read or written.
func (c *File) Found() bool { return c.generation > 0 }

// Damaged reports whether Load found a slot invalid or missing.
func (c *File) Damaged() bool { return c.damaged }

// slotState tracks a slot on disk.
type slotState struct {
	valid   bool
	highest uint64
}

func (c *File) appendSlot(b []byte, st State) []byte {
	b = append(b, magic...)
	for _, v := range []uint64{
		c.generation, c.instance, uint64(c.shard), st.Next.Segment, st.Next.Index,
		st.Highest, st.Synced.Segment, st.Synced.Index, uint64(len(st.Marks)),
	} {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	for _, m := range st.Marks {
		b = binary.LittleEndian.AppendUint64(b, m.Segment)
		b = binary.LittleEndian.AppendUint64(b, m.Index)
	}
	fields := b
	routes := encodeRoutes(fields, st.Routes)
	b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)))
	// The room goes to the routes, the lineage of the segments on disk, the ranges, the receipts, and the rest of the
	// lineage.
	shortest := len(encodeLineage(fields, st.Lineage, 0))
	if len(b)+len(routes)+shortest > slotBytes {
		return append(appendRanges(b, st, slotBytes-len(routes)), routes...)
	}
	b = append(appendRanges(b, st, slotBytes-len(routes)-shortest), routes...)
	receipts := encodeReceipts(fields, st.Receipts)
	if len(b)+shortest+len(receipts) > slotBytes {
		receipts = nil
	}
	b = append(b, encodeLineage(fields, st.Lineage, slotBytes-len(b)-len(receipts))...)
	return append(b, receipts...)
}

// parseSlot returns a slot's state and generation, and whether it is valid for this shard.
func (c *File) parseSlot(b []byte) (State, uint64, bool) {
	if len(b) < fixedBytes+4 || string(b[:8]) != magic {
		return State{}, 0, false
	}
	word := func(i int) uint64 { return binary.LittleEndian.Uint64(b[8*i:]) }
	n := word(9)
	if n > MaxMarks || len(b) < fixedBytes+int(n)*markBytes+4 {
		return State{}, 0, false
	}
	end := fixedBytes + int(n)*markBytes
	if binary.LittleEndian.Uint32(b[end:]) != crc32.Checksum(b[:end], crc32.MakeTable(crc32.Castagnoli)) {
		return State{}, 0, false
	}
	if word(2) != c.instance || word(3) != uint64(c.shard) {
		return State{}, 0, false
	}
	st := State{
		Next:    segfile.Position{Segment: word(4), Index: word(5)},
		Highest: word(6),
		Synced:  segfile.Position{Segment: word(7), Index: word(8)},
	}
	for i := range int(n) {
		st.Marks = append(st.Marks, segfile.Position{Segment: word(10 + 2*i), Index: word(11 + 2*i)})
	}
	st.Finished, st.Routes = parseRanges(b, end+4, st.Next), parseRoutes(b[:end], b[end+4:])
	st.Lineage = parseLineage(b[:end], b[end+4:])
	if body, found := findSection(b[:end], b[end+4:], receiptsVersion); found {
		st.Receipts = parseReceipts(body)
	}
	return st, word(1), true
}

// Load returns the newest valid slot. If there is none it returns the zero State, so that every
// record on disk is redelivered.
func (c *File) Load() (State, error) {
	f, err := c.fsys.Open(c.Name)
	if errors.Is(err, fs.ErrNotExist) {
		return State{}, nil
	}
	if err != nil {
		return State{}, segfile.ReadFailed(fmt.Errorf("wab: open cursor: %w", err))
	}
	c.generation, c.damaged = 0, false
	var newest State
	buf := make([]byte, slotBytes)
	for slot := range int64(2) {
		n, err := f.ReadAt(buf, slot*slotBytes)
		if err != nil && !errors.Is(err, io.EOF) {
			return State{}, errors.Join(segfile.ReadFailed(fmt.Errorf("wab: read cursor: %w", err)), f.Close())
		}
		st, gen, ok := c.parseSlot(buf[:n])
		if !ok {
			c.damaged = true
			continue
		}
		c.slots[slot] = slotState{true, st.Highest}
		// A slot without routes next to one with them may be torn, so it counts only if it is alone.
		if routed := len(st.Routes) > 0; routed == (len(newest.Routes) > 0) && gen >= c.generation ||
			routed && len(newest.Routes) == 0 {
			newest, c.generation = st, gen
		}
	}
	if newest.Note, err = c.readNote(f); err != nil {
		return State{}, errors.Join(segfile.ReadFailed(fmt.Errorf("wab: read cursor: %w", err)), f.Close())
	}
	c.file = f
	return newest, nil
}

// Save writes st to the older slot and syncs it. It also rewrites the other slot if that could not
// serve as a fallback, because it is invalid or lags by LostNumbers/2 segments or more.
func (c *File) Save(st State) error {
	if c.file == nil {
		if err := c.Create(st); err != nil {
			return err
		}
	}
	if err := c.saveSlot(st); err != nil {
		return err
	}
	if err := c.checkName(); err != nil { // deleted: the next save recreates it
		err = fmt.Errorf("wab: save cursor: %w", errors.Join(err, c.file.Close()))
		c.file = nil
		return err
	}
	if other := c.slots[(c.generation+1)%2]; !other.valid || other.highest+LostNumbers/2 <= st.Highest {
		return c.saveSlot(st)
	}
	return nil
}

// checkName returns nil if a restart would find the slot that was just written, whose fields have a new generation.
func (c *File) checkName() error {
	err := segfile.HasName(c.file)
	slot := int64(c.generation%2) * slotBytes
	if err != nil && readback.Through(c.fsys, c.Name, c.file, slot, slot+fixedBytes) {
		return nil
	}
	return err
}

// Draft is like Save without the sync: st survives a crash of the process, and a power failure may take the
// file back to the last Save. Drafts and the next Save all go to one slot, so the other stays intact.
// Call it only if the last Save has succeeded.
func (c *File) Draft(st State) error {
	return c.writeSlot(st)
}

func (c *File) saveSlot(st State) error {
	if err := c.writeSlot(st); err != nil {
		return err
	}
	// The write has dirtied the slot's pages again, so this sync can be trusted even if an earlier one
	// failed.
	if err := c.file.SyncData(); err != nil {
		return fmt.Errorf("wab: sync cursor: %w", err)
	}
	c.unsynced = false
	c.slots[c.generation%2] = slotState{true, st.Highest}
	return nil
}

func (c *File) writeSlot(st State) error {
	c.generation++
	if c.unsynced {
		c.generation++ // the same slot, but the note of the last write must not match
	}
	c.unsynced = true
	which := c.generation % 2
	c.slots[which] = slotState{} // until it is synced
	slot := c.appendSlot(make([]byte, 0, fixedBytes+MaxMarks*markBytes+4), st)
	if c.lacksReceipts(slot, st) { // the note has counted records that would be sent again
		st.Note.Stale = true
	}
	noteErr := c.writeNote(st.Note)
	if _, err := c.file.WriteAt(slot, int64(which)*slotBytes); err != nil {
		return fmt.Errorf("wab: write cursor: %w", err)
	}
	if noteErr != nil { // the disk has just taken the slot, so its error may be over
		// The first note needs free space, and the cursor must move without any. Load reports the note as stale.
		_ = c.writeNote(st.Note)
	}
	return nil
}

// Create creates the file, or overwrites the remains of a failed attempt. Both slots are written,
// so a slot that fails verification, even all zeros, is damaged, not unused.
func (c *File) Create(st State) error {
	f, err := vfs.CreateIn(c.fsys, c.Name)
	if errors.Is(err, fs.ErrExist) {
		f, err = c.fsys.Open(c.Name)
	}
	if err != nil {
		return fmt.Errorf("wab: create cursor: %w", err)
	}
	c.generation++
	both := c.appendSlot(make([]byte, 0, 2*slotBytes), st)
	both = append(both, make([]byte, slotBytes-len(both))...)
	both = append(both, both...)
	_, err = f.WriteAt(both, 0)
	if err == nil {
		err = f.SyncData() // otherwise a crash could leave a short file, which looks damaged
	}
	if err == nil {
		err = c.fsys.SyncDir(path.Dir(c.Name))
	}
	if err != nil {
		return fmt.Errorf("wab: create cursor: %w", errors.Join(err, f.Close()))
	}
	c.file = f
	c.slots = [2]slotState{{true, st.Highest}, {true, st.Highest}}
	return nil
}

// Close closes the file.
func (c *File) Close() error {
	if c.file == nil {
		return nil
	}
	return c.file.Close()
}
