package sinkplan

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/weir-agent/weir/engine/datadir"
	"github.com/weir-agent/weir/internal/storage/cursorfile"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab/vfs"
)

// Stored is what a data directory stores about its sinks.
type Stored struct {
	// Log has the log's own cursors, and Named the others by the names in their files.
	Log   Cursors
	Named map[string]Cursors
	// IsPartial says that those lack the shards whose cursors could not be read.
	IsPartial bool
	// IsFull says that the disk has no room for a cursor, which a sink needs before it can be renamed.
	IsFull bool
	Queues map[string]Queue // by the name of their sink
	Roster Roster
}

// Queue describes the directory of a DLQ.
type Queue struct {
	// HasLetters is set unless the directory is known to hold none.
	HasLetters bool
}

// ReadCursors fills in the cursors. After an error, st has those that could be read.
func (st *Stored) ReadCursors(data vfs.FS) (err error) {
	st.Log, st.Named, err = datadir.AllCursors(data)
	st.IsPartial = err != nil
	return err
}

// ReadNames fills in the DLQs and the roster. It fails only if it cannot list the directory.
func (st *Stored) ReadNames(data vfs.FS) error {
	names, err := datadir.Queues(data)
	st.Queues = map[string]Queue{}
	for _, name := range names {
		files, unlisted := data.ReadDir(datadir.DeadLetterDir(name))
		st.Queues[name] = Queue{HasLetters: unlisted != nil || slices.ContainsFunc(files, datadir.MayHoldLetters)}
	}
	st.Roster = ReadRoster(data)
	return err
}

// Read returns all that a directory stores. After an error, the result has what could be read.
func Read(data vfs.FS) (st Stored, err error) {
	err = st.ReadCursors(data)
	err = errors.Join(err, st.ReadNames(data))
	return st, err
}

// Runs returns the earlier runs of the log that any sink remembers.
func (st *Stored) Runs() (runs []uint64) {
	former := st.sinks()
	for _, name := range slices.Sorted(maps.Keys(former)) {
		t, _ := tally.Of(former[name].cursors[0])
		runs = append(runs, t.Runs...)
	}
	return runs
}

// A cursor proves that its sink has had every record that it has passed, except those in the sink's own DLQ. If the
// cursor had the new name while the DLQ still had the old one, a start would take that DLQ for a removed sink's, and
// drop its letters as delivered. So a rename has three steps:
//
//  1. The cursors get the name OLD~NEW. No sink has that name, so they prove nothing, even to an earlier release.
//  2. The DLQ gets the new name. This is the one step that decides.
//  3. The cursors get the new name.
//
// After a crash, such a cursor therefore belongs to the old name if that still has a DLQ, and otherwise to the new one.

const parkingMark = "~"

// ParkedName returns the name that the cursors of a sink have while it is being renamed.
func ParkedName(from, to string) string { return from + parkingMark + to }

// Move is a change of the name of a sink's cursors.
type Move struct{ From, To string }

// ownerOf returns the sink to which the cursors of that name belong.
func (st *Stored) ownerOf(name string) string {
	from, to, isParked := strings.Cut(name, parkingMark)
	if _, stillHasQueue := st.Queues[from]; isParked && !stillHasQueue {
		return to
	}
	return from
}

func (st *Stored) unfinished() (moves []Move) {
	for _, name := range slices.Sorted(maps.Keys(st.Named)) {
		if owner := st.ownerOf(name); owner != name {
			moves = append(moves, Move{From: name, To: owner})
		}
	}
	return moves
}

// formerSink is a sink of the last run.
type formerSink struct {
	cursors Cursors
	onLog   []int // the shards in which its cursor is the log's
}

func (f formerSink) exists() bool { return len(f.cursors) > 0 }

// sinks returns the sinks of the last run, by name.
func (st *Stored) sinks() map[string]formerSink {
	all := map[string]formerSink{}
	add := func(name string, shard int, cursor cursorfile.State) {
		if !all[name].exists() {
			all[name] = formerSink{cursors: Cursors{}}
		}
		all[name].cursors[shard] = cursor
	}
	for _, name := range slices.Sorted(maps.Keys(st.Named)) {
		for shard, cursor := range st.Named[name] {
			add(st.ownerOf(name), shard, cursor)
		}
	}
	for _, shard := range slices.Sorted(maps.Keys(st.Log)) {
		if st.logCursorIsOfASink(shard) {
			add(datadir.DefaultSink, shard, st.Log[shard])
			only := all[datadir.DefaultSink]
			only.onLog = append(only.onLog, shard)
			all[datadir.DefaultSink] = only
		}
	}
	return all
}

// logCursorIsOfASink reports whether the log's cursor is that of a [sink] section, and does not merely follow the
// slowest named cursor. A crash can leave both kinds in a shard. A named cursor with a tally is then the later one.
func (st *Stored) logCursorIsOfASink(shard int) bool {
	if len(st.Named) == 0 {
		return true
	}
	hasTally := func(cursor cursorfile.State) bool { return len(cursor.Note.Data) > 0 }
	for _, cursors := range st.Named {
		if hasTally(cursors[shard]) {
			return false
		}
	}
	return hasTally(st.Log[shard])
}
