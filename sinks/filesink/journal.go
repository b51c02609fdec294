package filesink

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/weir-agent/weir/internal/storage/readback"
	"github.com/weir-agent/weir/wab/vfs"
)

const (
	journalVersion = 1
	// journalBytes is how much a journal file grows before a new one replaces it.
	journalBytes = 4 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// entry is one line of a journal file: the CRC-32C of a JSON object in hex, a space, and that object.
//
//	line       holds                                                          synced
//	first      version, generation, and the spans that were written last      yes
//	intent     size, and the spans, bytes and sums of the lines to come       before they are written
//	done       done: the intent is in the output                              no
//	any other  size, and further spans that are written                       yes
//
// Of the two files, the one with the higher generation counts. At startup, the sink compares a last
// intent with the output, keeps the lines that match, and moves the rest to a .torn file. It forgets
// everything if the output is shorter than size and has no rotations.
type entry struct {
	// The first entry of a file has Version and Generation, and in Spans all that is written.
	Version    int    `json:"version,omitempty"`
	Generation uint64 `json:"generation,omitempty"`
	// Size is that of the output, before the lines of an intent.
	Size  int64  `json:"size"`
	Spans []span `json:"spans,omitempty"`
	// An intent has the length of its lines, and a checksum of four bytes for each.
	Bytes int64  `json:"bytes,omitempty"`
	Sums  []byte `json:"sums,omitempty"`
	// Inode finds the file of an intent after a rotation. It may be absent.
	Inode uint64 `json:"inode,omitempty"`
	// Done confirms the intent before it.
	Done bool `json:"done,omitempty"`
}

// journal remembers which records the output has, so that the sink skips those that a restart
// resends. It announces each write before making it, and after a crash compares the announcement with
// the output. If the journal fails, delivery goes on, and a crash then repeats records. It belongs to
// the writer goroutine.
type journal struct {
	fs   vfs.FS
	name string // without the suffix .0 or .1; the two files take turns

	written    written
	size       int64  // of the output after the last write that is known to be complete
	intent     *entry // the write after that one, or nil
	generation uint64
	file       vfs.File // nil until the next entry starts a new file
	end, limit int64    // the size of file, and the size at which it is replaced
}

func (j *journal) path(generation uint64) string { return fmt.Sprintf("%s.%d", j.name, generation%2) }

// openJournal reads the newer of the two files, up to its first invalid line.
func openJournal(fsys vfs.FS, name string) (*journal, error) {
	j := &journal{fs: fsys, name: name}
	var newest []entry
	for generation := range uint64(2) {
		entries := j.read(generation)
		if len(entries) > 0 && entries[0].Version > journalVersion {
			return nil, fmt.Errorf("%s has format version %d, and this weir reads up to %d: upgrade weir, or remove "+
				"it and accept repeated lines", j.path(generation), entries[0].Version, journalVersion)
		}
		if len(entries) > 0 && entries[0].Generation > j.generation {
			j.generation, newest = entries[0].Generation, entries
		}
	}
	for _, e := range newest {
		j.apply(e)
	}
	return j, nil
}

func (j *journal) read(generation uint64) (entries []entry) {
	f, err := j.fs.OpenRead(j.path(generation))
	if err != nil {
		return nil
	}
	defer f.Close() // read only
	for in := bufio.NewReader(io.NewSectionReader(f, 0, 1<<30)); ; {
		line, err := in.ReadBytes('\n')
		sum, text, _ := bytes.Cut(bytes.TrimSuffix(line, []byte("\n")), []byte(" "))
		var e entry
		if err != nil || string(sum) != checksum(text) || json.Unmarshal(text, &e) != nil {
			return entries
		}
		entries = append(entries, e)
	}
}

func checksum(text []byte) string { return fmt.Sprintf("%08x", crc32.Checksum(text, castagnoli)) }

func (j *journal) apply(e entry) {
	if e.Done && j.intent != nil {
		j.written.add(j.intent.Spans...)
	}
	if j.size, j.intent = e.Size, nil; e.Bytes > 0 {
		j.intent = &e
	} else {
		j.written.add(e.Spans...)
	}
}

// record applies e and appends it to the file.
func (j *journal) record(e entry, sync bool) {
	var text []byte
	var err error
	if j.file == nil || j.end > j.limit && j.intent == nil {
		if j.intent != nil { // the first entry cannot hold it, and e settles it
			j.apply(e)
		}
		err = j.startFile()
		text = appendEntry(nil, entry{
			Version: journalVersion, Generation: j.generation, Size: j.size, Spans: j.written.all(),
		})
		j.limit, sync = int64(len(text))+journalBytes, true
	}
	j.apply(e)
	if text = appendEntry(text, e); err == nil {
		_, err = j.file.WriteAt(text, j.end)
	}
	if j.end += int64(len(text)); err == nil && sync {
		err = j.file.SyncData()
	}
	if err != nil { // an intent that stays behind could match the lines of other records
		j.close()
		_ = errors.Join(vfs.RemoveAny(j.fs, j.path(0)), vfs.RemoveAny(j.fs, j.path(1))) // nothing more can be done
	}
}

func appendEntry(dst []byte, e entry) []byte {
	text, _ := json.Marshal(e) // cannot fail
	return fmt.Appendf(dst, "%s %s\n", checksum(text), text)
}

// startFile replaces the older file with an empty one.
func (j *journal) startFile() (err error) {
	j.close()
	j.generation, j.end = j.generation+1, 0
	if err := vfs.RemoveAny(j.fs, j.path(j.generation)); err != nil {
		return err
	}
	if j.file, err = j.fs.Create(j.path(j.generation)); err != nil {
		j.file = nil
		return err
	}
	return j.fs.SyncDir(".")
}

func (j *journal) close() {
	if j.file != nil {
		_ = j.file.Close() // at worst, the next start checks the last write again
		j.file = nil
	}
}

// fresh returns lines without those of the records that are written or in earlier, and the spans of
// the others. lines has one line for each record in spans, and may be overwritten.
func (j *journal) fresh(lines []byte, spans []span, earlier *written) ([]byte, []span) {
	var own written // a caller may pass a record twice
	known := func(s span) bool { return j.written.overlaps(s) || earlier.overlaps(s) || own.overlaps(s) }
	repeats := false
	for _, s := range spans {
		repeats = repeats || known(s)
		own.add(s)
	}
	if !repeats {
		return lines, spans
	}
	own = written{}
	kept, rest := lines[:0], lines
	var keptSpans []span
	for _, s := range spans {
		for index := s.From; index <= s.To; index++ {
			n := bytes.IndexByte(rest, '\n') + 1
			if !known(span{s.Segment, index, index}) {
				kept, keptSpans = append(kept, rest[:n]...), appendRecord(keptSpans, s.Segment, index)
			}
			rest = rest[n:]
		}
		own.add(s)
	}
	return kept, keptSpans
}

// announce records durably that parts, the lines of spans, are about to be written at offset size.
func (j *journal) announce(inode uint64, size int64, spans []span, parts [][]byte) {
	e := entry{Size: size, Spans: spans, Inode: inode}
	for _, p := range parts {
		e.Bytes += int64(len(p))
		for line := range bytes.Lines(p) {
			e.Sums = binary.LittleEndian.AppendUint32(e.Sums, crc32.Checksum(line, castagnoli))
		}
	}
	j.record(e, true)
}

// intact compares the output f, of that size, with the last intent. It returns the length of f without
// any lines of the intent that are damaged or follow damage, and the records of the lines before.
func (j *journal) intact(f vfs.File, size int64) (whole int64, spans []span, err error) {
	e := j.intent
	if e == nil || size < e.Size {
		return size, nil, nil
	}
	in, sums := bufio.NewReader(io.NewSectionReader(f, e.Size, e.Bytes)), e.Sums
	whole = e.Size
	for _, s := range e.Spans {
		for index := s.From; index <= s.To && len(sums) >= 4; index, sums = index+1, sums[4:] {
			line, err := in.ReadBytes('\n')
			if err != nil && !errors.Is(err, io.EOF) {
				return 0, nil, err
			}
			if err != nil || crc32.Checksum(line, castagnoli) != binary.LittleEndian.Uint32(sums) {
				sums = nil
				break
			}
			whole, spans = whole+int64(len(line)), appendRecord(spans, s.Segment, index)
		}
	}
	if size > e.Size+e.Bytes { // another process has written the rest
		whole = size
	}
	return whole, spans, nil
}

// began reports whether f has the first line of the last intent. An inode alone may have been reused.
func (j *journal) began(f vfs.File) bool {
	size, err := f.Size()
	if err != nil {
		return false
	}
	_, spans, _ := j.intact(f, readback.Size(f, size)) // there are none after an error
	return len(spans) > 0
}

// forget has every record written again that is sent again.
func (j *journal) forget() {
	j.written = written{}
	j.close()
}
