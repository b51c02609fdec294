package cursorfile

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"

	"github.com/weir-agent/weir/wab/vfs"
)

// Note is what a reader stores with its cursor, such as counts of the records that it has finished. A
// crash takes both back to the same moment.
type Note struct {
	// Data has at most 4,000 bytes. It is replaced, never modified.
	Data []byte
	// Stale means that the cursor has been stored without the note, and may have moved since.
	Stale bool
}

// Each slot has a page for its note, after both slots. The note is written before its slot, and one sync
// covers both. A release that knows no notes reads and writes only the slots.
//
//	 0  4  CRC-32C of the rest        20  1  1 if the note was stale already
//	 4  8  generation of the slot     21  2  length of the data
//	12  8  instance                   23  .. data
const (
	noteHeader   = 23
	maxNoteBytes = 4000
)

func noteOffset(slot uint64) int64 { return int64(2+slot) * slotBytes }

// writeNote writes the note for the slot of the current generation.
func (c *File) writeNote(n Note) error {
	if len(n.Data) > maxNoteBytes {
		return nil
	}
	if len(n.Data) == 0 && !c.hasNotes {
		return nil
	}
	if !c.hasNotes {
		// Later notes then need no free space. If this fails, each note tries for itself.
		_, _ = c.file.WriteAt(make([]byte, 2*slotBytes), noteOffset(0))
	}
	c.hasNotes = true
	b := make([]byte, noteHeader, noteHeader+len(n.Data))
	binary.LittleEndian.PutUint64(b[4:], c.generation)
	binary.LittleEndian.PutUint64(b[12:], c.instance)
	if n.Stale {
		b[20] = 1
	}
	binary.LittleEndian.PutUint16(b[21:], uint16(len(n.Data)))
	b = append(b, n.Data...)
	binary.LittleEndian.PutUint32(b, crc32.Checksum(b[4:], crc32.MakeTable(crc32.Castagnoli)))
	_, err := c.file.WriteAt(b, noteOffset(c.generation%2))
	return err
}

// readNote returns the note of the slot that was loaded, or else the newest one as stale.
func (c *File) readNote(f vfs.File) (Note, error) {
	var newest Note
	var newestGeneration uint64
	for slot := range uint64(2) {
		b := make([]byte, slotBytes)
		if _, err := f.ReadAt(b, noteOffset(slot)); err != nil && !errors.Is(err, io.EOF) {
			return Note{}, err
		}
		b = b[:min(noteHeader+int(binary.LittleEndian.Uint16(b[21:])), len(b))]
		intact := binary.LittleEndian.Uint32(b) == crc32.Checksum(b[4:], crc32.MakeTable(crc32.Castagnoli))
		if !intact || binary.LittleEndian.Uint64(b[12:]) != c.instance {
			continue
		}
		c.hasNotes = true
		generation := binary.LittleEndian.Uint64(b[4:])
		if generation == c.generation {
			return Note{Data: b[noteHeader:], Stale: b[20] == 1}, nil
		}
		if generation > newestGeneration {
			newest = Note{Data: b[noteHeader:], Stale: true}
			newestGeneration = generation
		}
	}
	return newest, nil
}
