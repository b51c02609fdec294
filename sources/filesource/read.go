package filesource

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"
	"time"

	"github.com/weir-agent/weir/internal/format/lines"
	"github.com/weir-agent/weir/wab"
)

const (
	// maxRecordBytes is the length at which a long line is split into several records.
	maxRecordBytes = 1 << 20
	// readsPerRound is how many reads of one stream share a sync.
	readsPerRound = 8
	// readsPerSync is about how many reads of all streams share one. Their records stay in memory until then.
	readsPerSync = 512
)

// attempt is one append whose ack is outstanding.
type attempt struct {
	stream        *stream
	before, after position
	cuts          int // see chunk
	wait          func() error
}

// chunk is the result of one read.
type chunk struct {
	records [][]byte
	cuts    int  // how many of them continue in a later record
	more    bool // there is more to read at once
}

// readActive stores the new text of the active streams, with one sync for many. It reports whether
// there is more to read at once.
func (s *Source) readActive(ctx context.Context, now time.Time) (busy bool, err error) {
	var attempts []attempt
	s.appended = false
	behind := map[string]bool{} // followed names whose older text comes first
	waits := s.passOnHeld()
	due := s.dueStreams(now)
	for _, st := range due {
		s.work.visit(st.Name)
		if st.open == nil && !s.reopen(st) { // even if nothing can be stored, so that it survives its removal
			continue
		}
		more := waits[st] == mayRead
		if waits[st] == isEmpty {
			st.end = 0
			st.last.done = st.last.begun
		}
		busy = busy || waits[st] == awaitsRead
		if more && err == nil && ctx.Err() == nil && !behind[st.Real] {
			var made []attempt
			made, more, err = s.readStream(st, now)
			attempts = append(attempts, made...)
		}
		if more {
			behind[st.Real] = true
		}
		costlyToReopen := more && st.packed()
		if s.opened > s.set.maxOpen && st.holder != nil && !costlyToReopen {
			s.close(st)
		}
		if len(attempts) >= readsPerSync {
			err = cmp.Or(s.awaitAcks(attempts), err)
			attempts = attempts[:0]
		}
	}
	err = cmp.Or(s.awaitAcks(attempts), err)
	for _, st := range due {
		awaitsPredecessor := waits[st] == awaitsRead || waits[st] == awaitsLater
		if !behind[st.Real] && !awaitsPredecessor && st.Offset == st.end && st.Held == nil {
			s.rest(st, now)
		}
	}
	return (busy || len(behind) > 0) && err == nil, err
}

// adaptReadLimit shortens the reads while the log has no room for one, because a small log may never have.
func (s *Source) adaptReadLimit(refusal error) {
	switch {
	case errors.Is(refusal, wab.ErrFull) && !s.appended:
		s.readLimit = max(s.readLimit/2, 1)
	case refusal == nil && s.appended:
		s.readLimit = min(s.readLimit*2, maxRecords)
	}
}

// dueStreams returns the streams to read now, oldest first.
func (s *Source) dueStreams(now time.Time) (due []*stream) {
	for st := range s.active {
		awaitsScan := st.Truncated || st.suspect
		if !awaitsScan && !st.last.done && !now.Before(st.nextRead) {
			due = append(due, st)
		}
	}
	slices.SortFunc(due, byAge)
	return due
}

func byAge(a, b *stream) int { return a.age - b.age }

// readStream appends the next records of st to the log. more means that it has further ones.
func (s *Source) readStream(st *stream, now time.Time) (attempts []attempt, more bool, err error) {
	for range readsPerRound {
		a := attempt{stream: st, before: st.position}
		s.work.visit(st.Name)
		next := s.read(st, now)
		if len(next.records) > 0 {
			st.number += uint64(len(next.records))
			a.after = st.position
			a.cuts = next.cuts
			s.work.visit("")
			a.wait, err = s.store.append(st, next.records, len(attempts) == 0)
			if err != nil {
				s.undo(a)
				return attempts, true, err
			}
			attempts = append(attempts, a)
		}
		if !next.more || st.last.done {
			// Many files may end with an unfinished line for hours. They are not read in every round.
			st.nextRead = now.Add(s.set.interval)
			return attempts, false, nil
		}
	}
	return attempts, true, nil
}

// awaitAcks waits for attempts, and undoes the first of each stream that has failed.
func (s *Source) awaitAcks(attempts []attempt) (failure error) {
	s.work.visit("")
	undone := map[*stream]bool{}
	for _, a := range attempts {
		s.appended = true
		err := a.wait()
		switch {
		case undone[a.stream]: // the log fails all later attempts too
		case err != nil:
			s.undo(a)
			undone[a.stream] = true
			failure = err
		default:
			s.acked(a)
		}
	}
	return failure
}

// undo moves a stream back to before an attempt. What it has seen of its file still holds.
func (s *Source) undo(a attempt) {
	st := a.stream
	st.Offset, st.Tail, st.Digest = a.before.Offset, a.before.Tail, a.before.Digest
	st.number = a.before.number
	st.State = a.before.State
	st.Held = a.before.Held
	st.readToEnd = false
	st.last.done = false
	if a.after.Offset > st.GlimpseEnd {
		st.GlimpseEnd, st.Glimpse = a.after.Offset, a.after.Tail
	}
	if st.position != a.before {
		s.dirty[st] = true
	}
	s.activate(st)
}

func (s *Source) acked(a attempt) {
	for range a.cuts {
		s.countCut(a.after.Path)
	}
	if stored := s.set.Observer.Stored; stored != nil {
		stored(a.after.Path, a.after.storedEnd())
	}
}

// rest deactivates a stream whose text is all stored, unless only polling can see it grow.
func (s *Source) rest(st *stream, now time.Time) {
	switch {
	case st.packed(), st.holder == nil && now.Sub(st.grew) >= s.set.closeAfter:
		s.finish(st)
	case st.holder != nil && !st.polled:
		delete(s.active, st)
	}
}

func (s *Source) finish(st *stream) {
	st.State, s.dirty[st] = finished, true
	delete(s.active, st)
	s.close(st)
}

// read returns the next records of st, and moves its position past them.
func (s *Source) read(st *stream, now time.Time) chunk {
	st.readToEnd = false
	if st.Held != nil && (!st.Held.inMemory || !st.input.Options.Container) {
		return s.readHeld(st, now)
	}
	overlap := int(min(st.Offset, tailBytes))
	buf, err := s.readVerified(st, overlap, now)
	st.failing = err != nil
	st.unfinished = 0
	if err != nil {
		s.failed(err)
		st.end = -1
	}
	if buf == nil {
		st.end = -1
		return chunk{}
	}
	mark := 0
	if st.Offset == 0 {
		mark = s.readStart(st, buf, now)
	}
	text, atEnd, hole := st.withoutZeros(buf[overlap:], st.textEncoding())
	if length := st.Offset + int64(len(text)); length != st.end && err == nil {
		st.end = length
		st.grew = now
	}
	end := goesOn
	if atEnd && err == nil {
		end = s.endOf(st, now)
	} else if atEnd {
		end = growing
	}
	next, used := chunk{}, len(text)
	if !hole {
		next, used = s.recordsOf(st, textRead{text: text[mark:], offset: st.Offset + int64(mark), end: end}, now)
		if used > 0 || mark == len(text) {
			used += mark
		}
	}
	if used > 0 {
		st.Offset += int64(used)
		st.Tail = tailOf(buf[:overlap+used])
		st.Digest = st.Digest.add(text[:used])
		next.more = next.more || !atEnd
	}
	if rest := text[used:]; atEnd && !next.more {
		// Complete lines wait only briefly for more of their record.
		if st.textEncoding().AfterLast(rest, '\n') < len(rest) || end == silent {
			st.unfinished += int64(len(rest))
		}
		st.readToEnd = err == nil
	}
	st.last.done = st.last.reachedBy(st.Offset, st.readToEnd)
	if st.packed() && end == complete && st.Offset == st.end && st.Held == nil { // so that the last lines carry that
		st.State = finished
	}
	return next
}

// readHeld is read for a stream whose held text is not in memory, or which is no longer read as a container's log.
func (s *Source) readHeld(st *stream, now time.Time) chunk {
	st.end = -1
	if st.Held.inMemory {
		j := newJoiner(st, now)
		for _, o := range j.inOrder() {
			j.flush(o, true)
		}
		st.Held = nil
		return st.chunkOf(j.entries, true)
	}
	entries, err := s.restore(st, now)
	st.failing = err != nil && !errors.Is(err, errNotFoundYet)
	if st.failing {
		s.failed(err)
	}
	return st.chunkOf(entries, err == nil)
}

func (st *stream) chunkOf(entries []entry, more bool) chunk {
	next := chunk{records: st.format(entries), more: more}
	for i := range entries {
		if entries[i].partial {
			next.cuts++
		}
	}
	return next
}

// readVerified returns the text of st from overlap bytes before its offset, or nil if the file no longer
// continues the stream. With an error, it returns what a damaged compressed file has before the damage.
func (s *Source) readVerified(st *stream, overlap int, now time.Time) ([]byte, error) {
	from := st.Offset - int64(overlap)
	buf, err := st.open.read(s.buffer[:overlap+maxRecordBytes], from)
	if err != nil && len(buf) <= overlap {
		return nil, err
	}
	found := differs
	if len(buf) >= overlap && st.Tail.starts(buf[overlap-st.Tail.Len:]) {
		var checkErr error
		found, checkErr = s.recheck(st, now)
		if checkErr != nil {
			return nil, checkErr
		}
	}
	switch found {
	case hasAll:
		st.written = false
		return buf, err
	case hasStored:
		st.suspect = true
	default:
		st.Truncated = true
		s.dirty[st] = true
	}
	s.changed = true
	return nil, nil
}

// recheck compares the open file of st with its text, if the file has changed.
func (s *Source) recheck(st *stream, now time.Time) (likeness, error) {
	if st.packed() {
		return hasAll, nil
	}
	info, err := st.open.Stat()
	if err != nil {
		return unreadable, err
	}
	size, modified := info.Size(), info.ModTime().UnixNano()
	if size == st.Size && modified == st.Modified {
		return hasAll, nil
	}
	found, err := st.compare(st.open, s.budget.allows(&st.position, size, now))
	if found == hasAll {
		st.Size, st.Modified = size, modified
	}
	return found, err
}

// readStart notes what the beginning of a text says about it, and returns the length of its byte order mark.
func (s *Source) readStart(st *stream, text []byte, now time.Time) int {
	if head := headOf(text); st.Head.Len == 0 && head.Len > 0 {
		st.Head = head
		st.Arrived = now.UnixNano()
		s.dirty[st] = true
	}
	st.CRLF = st.input.Options.Container && endsLinesWithCRLF(text)
	encoding, mark := st.input.encoding.Detect(text)
	st.Encoding = ""
	if mark > 0 {
		st.Encoding = encoding.Name()
	}
	return mark
}

// recordsOf returns the records at the start of a text, and how many bytes they use.
func (s *Source) recordsOf(st *stream, read textRead, now time.Time) (next chunk, used int) {
	text, end := read.text, read.end
	encoding := st.textEncoding()
	writerPauses := end == abandoned && st.State == following
	grewLately := !st.packed() && now.Sub(st.grew) < s.set.closeAfter
	characterMayEnd := writerPauses || grewLately
	if end >= abandoned && characterMayEnd {
		lastLine := encoding.AfterLast(text, '\n')
		text = text[:lastLine+encoding.Whole(text[lastLine:])]
	}
	a := assembly{limit: s.readLimit, entries: s.entries[:0], isLast: s.finishing}
	if !st.input.Options.Container { // there, the joiner makes the records
		a.start = st.input.start
	}
	entries, used, more := assemble(a, text, encoding, end)
	s.entries = entries
	if st.input.Options.Container {
		read.used = used
		if more {
			read.end = goesOn
		}
		entries = s.join(st, entries, read, now)
	}
	return st.chunkOf(entries, more), used
}

// withoutZeros drops the zeros at the end of text, which was read at the offset. They are space that
// a program fills later, perhaps through a mapping that no event reports. But a hole, which a writer
// leaves when it keeps its offset after a truncation, is to be skipped.
func (st *stream) withoutZeros(text []byte, e lines.Encoding) (rest []byte, atEnd, hole bool) {
	atEnd = len(text) < maxRecordBytes
	st.polled = st.open.unpack == nil && bytes.HasSuffix(text, []byte(padding))
	if !st.polled {
		return text, atEnd, false
	}
	n := len(bytes.TrimRight(text, "\x00"))
	if _, tail, err := st.open.end(); !atEnd && err == nil && tail != fingerprintOf(make([]byte, tail.Len)) {
		st.polled = false // text follows
		return text, false, n == 0
	}
	n += n % e.Unit()
	st.Size = st.Offset + int64(n)
	return text[:n], true, false
}

func (st *stream) textEncoding() lines.Encoding {
	if e, err := lines.Lookup(st.Encoding); err == nil && st.Encoding != "" {
		return e
	}
	return st.input.encoding
}

// skipToEnd moves a new stream past the last complete line of text.
func (s *Source) skipToEnd(st *stream, text *content) error {
	start, err := text.read(make([]byte, 3), 0)
	if err != nil {
		return err
	}
	encoding, mark := st.input.encoding.Detect(start)
	if mark > 0 {
		st.Encoding = encoding.Name()
	}
	length, _, err := text.end()
	if err != nil {
		return err
	}
	from := max(0, length-64*tailBytes) &^ 1
	last, err := text.read(s.buffer[:length-from], from)
	n := encoding.AfterLast(last, '\n')
	if n == 0 && from > 0 { // a very long line
		n = len(last) &^ 1
	}
	st.Offset, st.Tail = from+int64(n), tailOf(last[:n])
	return err
}

func (s *Source) reopen(st *stream) bool {
	var err error
	if st.open, err = openContent(st.Name, st.File, st.Birth, &s.work); err == nil {
		s.opened++
		st.failing = false
		return true
	}
	if st.end = -1; errors.Is(err, fs.ErrNotExist) {
		s.changed = true
		s.unsure[st.holder] = true // another file may have its inode, its size and its time
	} else {
		s.failed(err)
		s.unopened[st.Name] = err
		st.failing = true
	}
	return false
}

func (s *Source) close(st *stream) {
	if st.open != nil {
		st.open.Close() // read only
		st.open = nil
		s.opened--
	}
}
