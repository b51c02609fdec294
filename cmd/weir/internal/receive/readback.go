package receive

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/weir-agent/weir/wab/record"
)

const (
	// maxPrefixBytes is large enough for the "key", "line", "of" and "id" members of any line.
	maxPrefixBytes = 256
	readBytes      = 64 << 10
)

// readBack loads the keys from the file and truncates any torn tail: a line without a newline, a
// batch without its last line, or lines with zero bytes, which a power cut leaves in a partial
// write. A valid line after one with zeros means damage and is an error. Only a prefix of each line
// is kept in memory.
func (s *store) readBack() error {
	size, err := s.file.Size()
	if err != nil {
		return err
	}
	in := bufio.NewReaderSize(io.NewSectionReader(s.file, 0, size), readBytes)
	var b batchState
	var end, whole int64 // offsets after the last line and the last complete batch
	torn := int64(0)     // number of the most recent line with zeros
	for n := int64(1); ; n++ {
		line, err := readLine(in)
		if errors.Is(err, io.EOF) {
			break // a torn line, or the end of the file
		}
		if err != nil {
			return err
		}
		if line.zeros {
			torn = n
			continue
		}
		head, ok := parsePrefix(line.prefix)
		if torn > 0 && ok {
			return fmt.Errorf("line %d is damaged and is followed by valid lines", torn)
		}
		if torn > 0 {
			continue // the rest of a torn line that happened to contain a newline
		}
		if !ok || !b.follows(head) {
			return fmt.Errorf("line %d was not written by this program", n)
		}
		end += line.length
		b.last = head
		if head.id != (record.ID{}) {
			b.ids = append(b.ids, head.id)
		}
		if b.complete() {
			for _, id := range b.ids {
				s.stored[id] = struct{}{}
			}
			b.ids = b.ids[:0]
			if head.keyed {
				s.stored[head.key] = struct{}{}
			}
			s.counts.Stored += int64(max(head.of, 1))
			whole = end
		}
	}
	s.size = whole
	if whole == size {
		return nil
	}
	return s.file.Truncate(whole)
}

// rawLine describes a line. prefix is valid until the next read.
type rawLine struct {
	prefix []byte
	length int64 // including the newline
	zeros  bool  // contains a zero byte, which a valid line never does
}

// readLine reads through the next newline. It returns io.EOF if there is none.
func readLine(in *bufio.Reader) (rawLine, error) {
	var line rawLine
	for {
		part, err := in.ReadSlice('\n')
		line.length += int64(len(part))
		line.zeros = line.zeros || bytes.IndexByte(part, 0) >= 0
		switch {
		case err == nil && line.prefix == nil:
			line.prefix = part
			return line, nil
		case err == nil:
			return line, nil
		case !errors.Is(err, bufio.ErrBufferFull):
			return line, err
		case line.prefix == nil:
			line.prefix = bytes.Clone(part[:maxPrefixBytes])
		}
	}
}

// lineHead holds the members that precede a line's payload.
type lineHead struct {
	key      record.ID
	keyed    bool
	line, of int       // 0 if the line is not part of a batch
	id       record.ID // zero if the line has none
}

func parsePrefix(p []byte) (lineHead, bool) {
	if bytes.HasPrefix(p, []byte(`{"payload`)) {
		return lineHead{}, true
	}
	p, ok := bytes.CutPrefix(p, []byte(keyMember))
	if !ok {
		return lineHead{}, false
	}
	h := lineHead{keyed: true}
	h.key, p, ok = parseID(p)
	if !ok {
		return lineHead{}, false
	}
	if rest, ok := bytes.CutPrefix(p, []byte(lineMember)); ok {
		var okLine, okOf bool
		h.line, p, okLine = parseNumber(rest)
		if rest, okOf = bytes.CutPrefix(p, []byte(ofMember)); okOf {
			h.of, p, okOf = parseNumber(rest)
		}
		if !okLine || !okOf || h.line > h.of {
			return lineHead{}, false
		}
	}
	if rest, hasID := bytes.CutPrefix(p, []byte(idMember)); hasID {
		h.id, p, ok = parseID(rest)
	}
	return h, ok && bytes.HasPrefix(p, []byte(`,"payload`))
}

// parseID reads an id and its closing quote, and returns what follows them.
func parseID(p []byte) (record.ID, []byte, bool) {
	text, rest, closed := bytes.Cut(p, []byte{'"'})
	id, err := record.ParseID(string(text))
	return id, rest, closed && err == nil
}

// parseNumber reads a positive number and returns what follows it.
func parseNumber(p []byte) (int, []byte, bool) {
	digits := 0
	for digits < len(p) && '0' <= p[digits] && p[digits] <= '9' {
		digits++
	}
	n, err := strconv.Atoi(string(p[:digits]))
	return n, p[digits:], err == nil && n > 0
}

// batchState tracks the lines of the current batch.
type batchState struct {
	last lineHead
	ids  []record.ID // they count as stored only once the batch is complete
}

// follows reports whether h may come after the last line.
func (b *batchState) follows(h lineHead) bool {
	if b.complete() {
		return h.line <= 1
	}
	return h.key == b.last.key && h.of == b.last.of && h.line == b.last.line+1
}

// complete reports whether no batch is partly read.
func (b *batchState) complete() bool { return b.last.line == b.last.of }
