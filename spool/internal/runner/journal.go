package runner

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"log/slog"
	"time"

	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// The layout is in docs/spec/format.md, "The journal of calls".
const (
	journalFile    = "calls"
	journalVersion = 1
	entryBytes     = 64
	checksumAt     = entryBytes - 4
	// mostJournalBytes limits what is read, far beyond what any concurrency needs.
	mostJournalBytes = 16 << 20
)

type state uint8

const (
	running   state = 1 + iota // a call has not returned
	suspect                    // the process has died during a call
	succeeded                  // a call has returned nil, and the saved cursor may not show that
	leftOpen                   // not of a record: a run has written to the journal, and has not closed it
)

// A note is what the next start must know about a record.
type note struct {
	state     state
	deaths    int
	notBefore time.Time
	sequence  sequence // of a success

	loneDeaths int  // the part of deaths during which the call ran alone
	isAlone    bool // the running call excludes others
}

// whileRunning returns the note for the time of a call.
func (n note) whileRunning(c *call) note {
	return note{state: running, deaths: n.deaths, loneDeaths: n.loneDeaths, isAlone: c.slot.alone}
}

// A journal keeps notes in a file, which exists only while it is needed. It is never synced: a note need only outlive
// the process, and the loss of one can only repeat a call. For that reason, errors are only logged. It is not safe for
// concurrent use.
type journal struct {
	data  vfs.FS // nil once the journal is closed
	log   *slog.Logger
	file  vfs.File
	notes map[record.ID]note

	killers     int  // the notes for which isKiller is true
	wasLeftOpen bool // the previous run has not closed the journal
	// openMark is the offset of the entry that says so to the next run, or noMark.
	openMark int64

	offsets   map[record.ID]int64
	unused    []int64 // offsets before size
	size      int64
	hasWarned bool
}

const noMark = -1

func openJournal(data vfs.FS, log *slog.Logger) *journal {
	j := &journal{data: data, log: log, notes: map[record.ID]note{}, offsets: map[record.ID]int64{}, openMark: noMark}
	if err := j.read(); !errors.Is(err, fs.ErrNotExist) {
		j.warn(err)
	}
	return j
}

func (j *journal) read() error {
	file, err := j.data.Open(journalFile)
	if err != nil {
		return err
	}
	j.file = file
	stored, err := io.ReadAll(io.NewSectionReader(file, 0, mostJournalBytes))
	for ; len(stored) >= entryBytes; stored = stored[entryBytes:] {
		switch id, n, ok := decodeEntry(stored); {
		case !ok:
			j.unused = append(j.unused, j.size)
		case n.state == leftOpen:
			j.wasLeftOpen = true
			j.openMark = j.size
		default:
			j.set(id, n)
			j.offsets[id] = j.size
		}
		j.size += entryBytes
	}
	return err
}

func (j *journal) put(id record.ID, n note) {
	if j.openMark == noMark {
		j.openMark = j.allocate()
		j.warn(j.write(encodeEntry(record.ID{}, note{state: leftOpen}), j.openMark))
	}
	if _, ok := j.offsets[id]; !ok {
		j.offsets[id] = j.allocate()
	}
	j.set(id, n)
	j.warn(j.write(encodeEntry(id, n), j.offsets[id]))
}

// set and unset change a note in memory.
func (j *journal) set(id record.ID, n note) {
	if j.notes[id].isKiller() {
		j.killers--
	}
	if n.isKiller() {
		j.killers++
	}
	j.notes[id] = n
}

func (j *journal) unset(id record.ID) {
	j.set(id, note{})
	delete(j.notes, id)
}

func (j *journal) allocate() (offset int64) {
	if last := len(j.unused) - 1; last >= 0 {
		offset = j.unused[last]
		j.unused = j.unused[:last]
		return offset
	}
	j.size += entryBytes
	return j.size - entryBytes
}

func (j *journal) remove(id record.ID) {
	offset, ok := j.offsets[id]
	if !ok {
		return
	}
	j.unset(id)
	delete(j.offsets, id)
	j.unused = append(j.unused, offset)
	j.warn(j.write(make([]byte, entryBytes), offset))
}

func (j *journal) write(entry []byte, offset int64) error {
	if j.data == nil { // another process may have the directory by now
		return nil
	}
	if j.file == nil {
		file, err := j.data.Create(journalFile)
		if err != nil {
			return err
		}
		j.file = file
	}
	_, err := j.file.WriteAt(entry, offset)
	return err
}

func (j *journal) close() {
	if j.file != nil {
		if j.openMark != noMark {
			j.warn(j.write(make([]byte, entryBytes), j.openMark))
		}
		j.warn(j.file.Close())
		if len(j.notes) == 0 {
			j.warn(j.data.Remove(journalFile))
		}
	}
	j.file = nil
	j.data = nil
}

func (j *journal) warn(err error) {
	if err != nil && !j.hasWarned {
		j.hasWarned = true
		j.log.Warn("cannot note the running calls, so a record that kills the process may not be isolated", "error", err)
	}
}

func encodeEntry(id record.ID, n note) []byte {
	entry := make([]byte, entryBytes)
	entry[0] = journalVersion
	entry[1] = byte(n.state)
	entry[2] = byte(n.deaths)
	entry[3] = byte(n.loneDeaths)
	binary.LittleEndian.PutUint32(entry[4:], uint32(n.sequence))
	binary.LittleEndian.PutUint64(entry[8:], uint64(max(n.notBefore.UnixMilli(), 0)))
	copy(entry[16:], id[:])
	if n.isAlone {
		entry[48] = 1
	}
	binary.LittleEndian.PutUint32(entry[checksumAt:], crc32.ChecksumIEEE(entry[:checksumAt]))
	return entry
}

func decodeEntry(entry []byte) (_ record.ID, n note, ok bool) {
	n.state = state(entry[1])
	n.deaths = int(entry[2])
	n.loneDeaths = int(entry[3])
	n.isAlone = entry[48] == 1
	n.sequence = sequence(binary.LittleEndian.Uint32(entry[4:]))
	n.notBefore = time.UnixMilli(int64(binary.LittleEndian.Uint64(entry[8:])))
	isIntact := binary.LittleEndian.Uint32(entry[checksumAt:]) == crc32.ChecksumIEEE(entry[:checksumAt])
	isKnown := entry[0] == journalVersion && n.state >= running && n.state <= leftOpen
	return record.ID(entry[16:]), n, isIntact && isKnown
}
