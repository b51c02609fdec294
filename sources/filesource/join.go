package filesource

import (
	"bytes"
	"cmp"
	"regexp"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/weir-agent/weir/internal/format/lines"
)

// joiner makes records of the lines in a container's log, for each output separately. It does no I/O.
//
//	held     is stored                                                          counted as cut
//	record   when the next record of its output begins                          no
//	record   when its output has paused, unless the held line continues it      no
//	line     with its last part                                                 no
//	line     when its output has been quiet for LineTimeout                     yes
//	both     when the container has closed the file                             no
//	both     when the file is rotated, and no file succeeds it                  a line is
//	either   up to maxRecordBytes, when it exceeds that                         yes
type joiner struct {
	held
	start   *regexp.Regexp // nil: each line is a record
	now     time.Time
	entries []entry // the result
}

func newJoiner(st *stream, now time.Time) *joiner {
	j := &joiner{start: st.input.start, now: now}
	if st.Held != nil {
		j.held = *st.Held
	}
	return j
}

// parseLine parses a line of st. text has the line with its ending.
func (st *stream) parseLine(line entry, text []byte) entry {
	e := parseContainerLine(line.text)
	isCRIPart := e.partial && line.text[0] != '{'
	if isCRIPart && !st.CRLF { // a carriage return at its end was printed, as by a progress bar
		ended := bytes.TrimSuffix(text[line.from:line.to], []byte("\n"))
		returns := ended[len(bytes.TrimRight(ended, "\r")):]
		e.text = append(slices.Clip(e.text), returns...)
	}
	return e
}

// add takes a parsed line of the file, which is at that location.
func (j *joiner) add(e entry, at location) {
	o := &j.Outputs[outputIndex(e.output)]
	o.Grew = j.now.UnixNano()
	isWholeRecord := j.start == nil && !e.partial && !o.line.exists()
	if isWholeRecord {
		j.entries = append(j.entries, e)
		return
	}
	if !o.line.exists() {
		o.line = message{entry: entry{time: e.time, output: e.output}, from: at}
	}
	before := len(o.line.text)
	o.line.text = append(o.line.text, e.text...)
	if len(o.line.text) > maxRecordBytes {
		j.splitLine(o, before, at)
	}
	if !e.partial {
		j.endLine(o)
	}
}

// addCut takes a parsed line of which the file does not have the end, or which is too long for one read.
func (j *joiner) addCut(e entry) {
	j.flush(&j.Outputs[outputIndex(e.output)], true)
	e.partial = true
	j.entries = append(j.entries, e)
}

// splitLine stores the start of a line that has become too long. Its last part begins at the index lastPart of
// its text, and at that location.
func (j *joiner) splitLine(o *heldOutput, lastPart int, at location) {
	j.store(&o.record, j.continuesRecord(o))
	text := o.line.text
	n := lines.Encoding{}.Whole(text[:maxRecordBytes])
	if n < lastPart { // a character spans two parts, and a location can only be in the last
		n = lastPart
		for n < len(text) && n < lastPart+utf8.UTFMax-1 && !utf8.RuneStart(text[n]) {
			n++
		}
	}
	rest := o.line
	rest.text = bytes.Clone(text[n:])
	rest.from = at
	rest.from.Skip += n - lastPart
	o.line.text = text[:n]
	j.store(&o.line, true)
	o.line = rest
}

// endLine makes the held line a record, or a part of the held record.
func (j *joiner) endLine(o *heldOutput) {
	continues := j.continuesRecord(o)
	fits := len(o.record.text)+1+len(o.line.text) <= maxRecordBytes
	if continues && fits {
		o.record.text = append(append(o.record.text, '\n'), o.line.text...)
	} else {
		j.store(&o.record, continues)
		o.record = o.line
	}
	o.line = message{}
	if j.start == nil {
		j.store(&o.record, false)
	}
}

// continuesRecord reports whether the held line, as far as it is known, belongs to the held record.
func (j *joiner) continuesRecord(o *heldOutput) bool {
	return o.record.exists() && o.line.exists() && !j.start.Match(o.line.text)
}

// recordAwaitsLine reports whether the held record must wait for the end of the held line. It does not wait for a
// progress bar, which may take hours.
func (j *joiner) recordAwaitsLine(o *heldOutput) bool {
	return j.continuesRecord(o) && !bytes.Contains(o.line.text, []byte("\r"))
}

// store makes m an entry, if it exists. cut means that it continues.
func (j *joiner) store(m *message, cut bool) {
	if m.exists() {
		m.partial = cut
		j.entries = append(j.entries, m.entry)
	}
	*m = message{}
}

// flush stores all that o holds. cut means that the rest of its line may still come.
func (j *joiner) flush(o *heldOutput, cut bool) {
	if o.line.exists() {
		j.endLine(o)
		if j.start == nil {
			j.entries[len(j.entries)-1].partial = cut
		}
		j.store(&o.record, cut)
	}
	j.store(&o.record, false)
}

// inOrder returns the outputs in the order in which their held text begins.
func (j *joiner) inOrder() []*heldOutput {
	all := []*heldOutput{&j.Outputs[stdout], &j.Outputs[stderr], &j.Outputs[otherOutput]}
	slices.SortStableFunc(all, func(a, b *heldOutput) int {
		x, y := cmp.Or(a.record.from, a.line.from), cmp.Or(b.record.from, b.line.from)
		return cmp.Or(cmp.Compare(j.fileIndex(x), j.fileIndex(y)), cmp.Compare(x.Offset, y.Offset))
	})
	return all
}

// unfinished returns how many of the held bytes wait for the rest of a line.
func (j *joiner) unfinished() (n int64) {
	for i := range j.Outputs {
		o := &j.Outputs[i]
		n += int64(len(o.line.text))
		if j.recordAwaitsLine(o) {
			n += int64(len(o.record.text))
		}
	}
	return n
}

// join returns the records for all the lines of a read, and updates what st holds.
func (s *Source) join(st *stream, all []entry, read textRead, now time.Time) []entry {
	j := newJoiner(st, now)
	for _, line := range all {
		e := st.parseLine(line, read.text)
		if line.partial {
			j.addCut(e)
		} else {
			j.add(e, location{Stream: st.ID, Offset: read.offset + int64(line.from)})
		}
	}
	for _, o := range j.inOrder() {
		s.release(st, j, o, read)
	}
	st.Held = j.settled()
	if !st.successorHasText() {
		st.unfinished = j.unfinished()
	}
	return j.entries
}

// textRead describes the text of one read.
type textRead struct {
	text   []byte
	offset int64   // of text in its stream
	used   int     // how many bytes of text are complete lines
	end    textEnd // goesOn if there are more lines to read
}

// release stores what o holds, if it has waited long enough.
func (s *Source) release(st *stream, j *joiner, o *heldOutput, read textRead) {
	if st.successorHasText() {
		return
	}
	end := read.end
	justRotated := st.State == draining && j.now.Sub(st.rotated) < s.set.linePause
	if st.successor != nil || justRotated { // the end of this file says nothing about the container
		end = min(end, growing)
	}
	quiet := j.now.Sub(time.Unix(0, o.Grew))
	hasPaused := end >= paused || end != goesOn && quiet >= s.set.flushAfter
	inLine := read.used < len(read.text) // the runtime is writing a line, for either output
	reachedGoal := st.last.reachedBy(read.offset+int64(read.used), read.end != goesOn)
	beganInTime := o.record.from.Stream != st.ID || o.record.from.Offset < st.last.goal
	switch {
	case end == complete:
		wasRotated := st.State != following && st.holder != nil
		j.flush(o, wasRotated)
	case end == abandoned, end != goesOn && quiet >= st.input.Options.LineTimeout:
		j.flush(o, true)
	case hasPaused && !inLine && !j.recordAwaitsLine(o), reachedGoal && beganInTime:
		j.store(&o.record, false)
	}
}
