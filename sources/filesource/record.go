package filesource

import (
	"bytes"
	"encoding/json"
	"iter"
	"regexp"
	"slices"
	"unicode/utf8"

	"github.com/weir-agent/weir/internal/format/lines"
)

// maxRecords is the usual and largest Source.readLimit.
const maxRecords = 4096

// entry is a record before it is formatted, or a part of one.
type entry struct {
	text    []byte
	partial bool // the next entry of its output continues it
	// From a container's log:
	time, output string
	from, to     int // the offsets of a line in the text of its read, with its ending
}

// assemble returns the complete records at the start of text, and how many bytes they use. more means that
// text has further records.
func assemble(a assembly, text []byte, e lines.Encoding, end textEnd) (_ []entry, used int, more bool) {
	endsWithCR := end >= silent && e.AfterLast(text, '\r') == len(text)
	if !a.addLines(e.Split(text, end >= abandoned || endsWithCR)) {
		return a.entries[:a.complete], a.used, true
	}
	switch {
	case end == complete:
		a.flush(false)
	case end == abandoned:
		a.flush(!endsWithCR && e.AfterLast(text, '\n') < len(text))
	case end >= paused && (a.isLast || !a.mayGoOnWith(e, text[a.end:])):
		a.flush(false)
	case end == goesOn && a.used == 0:
		a.splitLongRecord(e, text)
	}
	return a.entries[:a.complete], a.used, false
}

// addLines adds lines until a.limit records are complete, and reports whether there was room for more.
func (a *assembly) addLines(all iter.Seq2[[]byte, int]) bool {
	for line, end := range all {
		a.add(line, end)
		if a.complete >= a.limit {
			return false
		}
	}
	return true
}

// mayGoOnWith reports whether an unfinished line, which begins with rest, may belong to the last record.
func (a *assembly) mayGoOnWith(e lines.Encoding, rest []byte) bool {
	for line := range e.Split(rest, true) {
		return a.joining && !a.start.Match(line)
	}
	return false
}

// splitLongRecord completes the start of a record that is longer than text, at the end of a line if it has one.
func (a *assembly) splitLongRecord(e lines.Encoding, text []byte) {
	inLine := false
	if a.end == 0 {
		n := e.AfterLast(text, '\r')
		if n == 0 {
			inLine = true
			n = e.Whole(text)
		}
		a.addLines(e.Split(text[:n], true))
	}
	if a.used == 0 || inLine {
		a.flush(true)
	}
}

// assembly joins lines into records. Only the first complete entries may be stored: they account for
// exactly the first used bytes, so that reading can resume there without any memory.
type assembly struct {
	start          *regexp.Regexp // nil: each line is a record
	isLast         bool           // no later read will come, so a record does not wait for an unfinished line
	limit          int
	entries        []entry
	complete, used int

	end     int  // after the last line
	joining bool // the last entry is a record that more lines may continue
}

// add takes the line that ends at end.
func (a *assembly) add(line []byte, end int) {
	e := entry{text: line, from: a.end, to: end}
	a.end = end
	if len(line) > 0 && line[0] == 0 { // a writer kept its offset after a truncation
		e.text = bytes.TrimLeft(line, "\x00")
	}
	switch {
	case a.start == nil:
		a.entries = append(a.entries, e)
		a.complete, a.used = len(a.entries), end
	case a.joining && !a.start.Match(e.text):
		last := &a.entries[len(a.entries)-1]
		last.text = append(append(last.text, '\n'), e.text...)
	default:
		a.complete, a.used = len(a.entries), e.from
		e.text = slices.Clip(e.text)
		a.entries, a.joining = append(a.entries, e), true
	}
}

// flush completes everything. cut means that the last record continues.
func (a *assembly) flush(cut bool) {
	if cut && len(a.entries) > 0 {
		a.entries[len(a.entries)-1].partial = true
	}
	a.complete, a.used = len(a.entries), a.end
}

// jsonRecord is a record in the format json.
type jsonRecord struct {
	File string `json:"file"`
	Line string `json:"line"`
	// Exact is set if Line cannot hold the text, which is not UTF-8.
	Exact   []byte `json:"line_base64,omitempty"`
	Partial bool   `json:"partial,omitempty"`
	Time    string `json:"time,omitempty"`
	Stream  string `json:"stream,omitempty"`
	container
}

// format returns the records for entries, without the empty ones.
func (st *stream) format(entries []entry) [][]byte {
	o := &st.input.Options
	records := make([][]byte, 0, len(entries))
	r := jsonRecord{File: st.Path}
	if o.Container && o.Format == FormatJSON && len(entries) > 0 {
		r.container = containerOf(st.Path, st.Real)
	}
	for _, e := range entries {
		text := e.text
		if st.input.start != nil {
			text = bytes.TrimRight(text, "\n")
		}
		if len(text) == 0 {
			continue
		}
		if o.Format == FormatJSON {
			r.Line, r.Exact, r.Partial, r.Time, r.Stream = string(text), nil, e.partial, e.time, e.output
			if !utf8.Valid(text) {
				r.Exact = text
			}
			text, _ = json.Marshal(r) // cannot fail
		}
		records = append(records, text)
	}
	return records
}
