package deadletter

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

const (
	filePrefix    = "letters_"
	fileSuffix    = ".log"
	damagedSuffix = ".damaged"
)

// file is one file of the log.
type file struct {
	number     uint64
	name       string
	isMeasured bool     // size is that of the durable data, and not what the directory says
	handle     vfs.File // kept open only in a read-only store

	// Guarded by Store.mu:
	size       int64 // readable length
	live       int   // number of live letters
	bytes      int64 // their total size
	damaged    bool
	regions    int  // its share of Store.damages
	suspect    bool // see verify.go
	readFailed bool // reads failed, so a later Open may find more letters
	locked     bool // a key was missing for some of its groups
	opaque     bool // for all of them, so compaction passes it by
}

func fileName(number uint64) string { return fmt.Sprintf("%s%08d%s", filePrefix, number, fileSuffix) }

// parseFileName returns the number in any name of the form letters_N or letters_N.*. exact reports
// whether name equals fileName(number).
func parseFileName(name string) (number uint64, exact bool) {
	digits, ok := strings.CutPrefix(name, filePrefix)
	if !ok {
		return 0, false
	}
	digits, _, _ = strings.Cut(digits, ".")
	number, err := strconv.ParseUint(digits, 10, 62)
	if err != nil || number == 0 {
		return 0, false
	}
	return number, name == fileName(number)
}

// item is one result from a walker: a letter, marks, or damage.
type item struct {
	at       uint32 // index of the first record
	letter   *Letter
	stored   int64  // size in the file of a plain letter, or of the packed group that this letter ends; otherwise 0
	markType byte   // for marks
	ids      []byte // for marks; 32 bytes each
	damage   *CorruptError
	locked   bool // it is no damage: a key is missing
	tail     bool // the damage is at the end of the file
}

// walker reads the items of one file in order. It holds one window and one letter in memory.
type walker struct {
	name    string
	window  segfile.Window
	readErr error // the last read error; unreadable bytes are treated as zeros
	keyErr  error // why the last item could not be decrypted, or nil

	unusedFrom int64 // where an end begins that has no part of a group, or 0

	cut    bool          // the file ends inside the current group
	peeked *segment.Item // read ahead; belongs to the next item
}

// A read is tried readTries times, readRetryDelay apart. One second in total is enough for a
// multipath failover. A disk that fails for longer costs that second once per file.
const (
	readTries      = 5
	readRetryDelay = 250 * time.Millisecond
)

// retryingFile retries failed reads.
type retryingFile struct {
	vfs.File
	gaveUp bool
}

func (f *retryingFile) ReadAt(b []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(b, off)
	for try := 1; try < readTries && !f.gaveUp && err != nil && !errors.Is(err, io.EOF); try++ {
		time.Sleep(readRetryDelay)
		n, err = f.File.ReadAt(b, off)
	}
	f.gaveUp = f.gaveUp || err != nil && !errors.Is(err, io.EOF)
	return n, err
}

// openWalker reads the header of a file of size bytes. If the file is too short to hold a letter,
// it sets empty and returns an error.
func openWalker(name string, handle vfs.File, size int64, codec *segment.Codec) (w *walker, empty bool, err error) {
	if size <= segment.HeaderBytes {
		return nil, true, &CorruptError{File: name, Reason: "the file is truncated"}
	}
	file := &retryingFile{File: handle}
	head := make([]byte, min(segment.HeaderBytes+segment.GroupHeaderBytes, size))
	if _, err := segfile.ReadFull(file, head, 0, false); err != nil {
		return &walker{}, false, &CorruptError{File: name, Reason: "cannot read the header: " + err.Error()}
	}
	h, _, err := segment.ParseHeader(head[:segment.HeaderBytes])
	switch {
	case errors.Is(err, segment.ErrVersion):
		return nil, false, fmt.Errorf("deadletter: %s: %w", name, err)
	case err != nil:
		nonce, ok := segment.FindNonce(head[segment.HeaderBytes:], nil, size)
		if !ok {
			return nil, false, &CorruptError{File: name, Reason: "neither the header nor a group verifies"}
		}
		h.Nonce = nonce
	}
	sc := segment.NewScanner(h.Nonce, segment.HeaderBytes, 1, size)
	sc.Codec = codec
	return &walker{name: name, window: segfile.Window{File: file, Scanner: sc, Partial: true}}, false, nil
}

// scan returns the scanner's next item. Unreadable bytes are treated as zeros, which never verify.
func (w *walker) scan() segment.Item {
	if it := w.peeked; it != nil {
		w.peeked = nil
		return *it
	}
	it, _ := w.window.Next() // a partial window never fails
	err := w.window.Unreadable(it)
	w.keyErr = nil
	if _, locked := errors.AsType[*segment.MissingKeyError](err); locked {
		w.keyErr = err
	} else if err != nil {
		w.readErr = err
	}
	return it
}

// skipTo passes the records before an index without parsing them. It stops early at anything but a record.
func (w *walker) skipTo(index uint32) {
	it := w.scan()
	for it.Kind == segment.Record && it.Index < uint64(index) {
		it = w.scan()
	}
	w.peeked = &it
}

// next returns the next item, or false at the end of the file. The caller may retain its letter.
func (w *walker) next() (item, bool) {
	it := w.scan()
	switch it.Kind {
	case segment.Record:
		return w.entry(it), true
	case segment.Damage:
		w.cut = w.cut || it.Begun
		return w.bad(it, it.Reason), true
	case segment.Tail:
		if it.Begun || w.readErr != nil {
			out := w.bad(it, "the end of the file fails verification")
			out.tail = true
			return out, true
		}
		if it.Len > segment.SectorBytes {
			w.unusedFrom = it.Off
		}
	}
	return item{}, false
}

func (w *walker) bad(it segment.Item, reason string) item {
	if w.keyErr != nil {
		return item{locked: true, damage: &CorruptError{File: w.name, Offset: it.Off, Reason: w.keyErr.Error()}}
	}
	if w.readErr != nil {
		reason += ": " + w.readErr.Error()
	}
	return item{tail: w.cut, damage: &CorruptError{File: w.name, Offset: it.Off, Reason: reason}}
}

// entry parses one entry and, for a letter, reads its remaining parts.
func (w *walker) entry(it segment.Item) item {
	out := item{at: uint32(it.Index)}
	switch it.Payload[0] {
	case kindLetter:
		l, total, err := parseLetter(it.Payload)
		if err != nil {
			return w.bad(it, err.Error())
		}
		l.Source = max(l.Source, it.Source)
		l.Payload = append(make([]byte, 0, total), l.Payload...)
		for len(l.Payload) < total {
			if !w.part(&l) {
				return w.bad(it, "the rest of a letter's payload is missing: "+l.ID.String())
			}
		}
		out.letter = &l
		out.stored = w.window.Scanner.Offset() - it.Off
	case kindMarks:
		markType, ids, err := parseMarks(it.Payload)
		if err != nil {
			return w.bad(it, err.Error())
		}
		out.markType, out.ids = markType, ids
	default:
		return w.bad(it, "payload part without a letter")
	}
	return out
}

// part adds the next part to the payload of l.
func (w *walker) part(l *Letter) bool {
	it := w.scan()
	if it.Kind == segment.Record {
		id, off, b, err := parsePart(it.Payload)
		if err == nil && id == l.ID && off == len(l.Payload) && off+len(b) <= cap(l.Payload) {
			l.Payload = append(l.Payload, b...)
			return true
		}
	}
	w.peeked = &it
	return false
}

// idAt returns the ith id of a marks entry.
func idAt(ids []byte, i int) record.ID { return record.ID(ids[32*i:]) }
