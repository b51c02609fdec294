package filesource

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"time"

	"github.com/weir-agent/weir/internal/lines"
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
	wait          func() error
}

// readActive stores the new text of the active streams, with one sync for many. It reports whether
// there is more to read at once.
func (s *Source) readActive(ctx context.Context, now time.Time) (busy bool, err error) {
	var attempts []attempt
	failed := map[*stream]bool{}
	s.appended = false
	behind := map[string]bool{} // followed names whose older text comes first
	for _, st := range slices.SortedFunc(maps.Keys(s.active), func(a, b *stream) int { return a.age - b.age }) {
		if st.open == nil && !s.reopen(st) { // even if nothing can be stored, so that it survives its removal
			continue
		}
		first := len(attempts)
		more := err != nil || ctx.Err() != nil || behind[st.Real]
		for i := 0; i < readsPerRound && (i == 0) != more; i++ {
			a := attempt{stream: st, before: st.position}
			var records [][]byte
			if records, more = s.read(st, now); len(records) == 0 {
				continue
			}
			st.number += uint64(len(records))
			a.after = st.position
			if a.wait, err = s.store.append(st, records, len(attempts) == first); err != nil {
				st.position, s.active[st] = a.before, true
				break
			}
			attempts = append(attempts, a)
		}
		if busy = busy || more; more {
			behind[st.Real] = true
		}
		if s.opened > s.set.maxOpen && st.holder != nil && !(more && st.open.unpack != nil) {
			s.close(st)
		}
		if len(attempts) >= readsPerSync {
			attempts, err = attempts[:0], cmp.Or(s.awaitAcks(attempts, failed), err)
		}
	}
	err = cmp.Or(s.awaitAcks(attempts, failed), err)
	for st := range s.active {
		if !failed[st] && !behind[st.Real] && st.Offset == st.end {
			s.rest(st, now)
		}
	}
	return busy && err == nil, err
}

// awaitAcks waits for attempts. A stream whose attempt has failed goes back to before it, and into failed.
func (s *Source) awaitAcks(attempts []attempt, failed map[*stream]bool) (err error) {
	s.appended = s.appended || len(attempts) > 0
	for _, a := range attempts {
		if e := a.wait(); e != nil && !failed[a.stream] { // its later attempts have failed too
			a.stream.position, s.active[a.stream], failed[a.stream], err = a.before, true, true, e
		} else if stored := s.set.Observer.Stored; e == nil && stored != nil {
			stored(a.after.Path, a.after.Offset)
		}
	}
	return err
}

// rest deactivates a stream whose text is all stored, unless only polling can see it grow.
func (s *Source) rest(st *stream, now time.Time) {
	switch {
	case st.holder != nil && unpacker(st.Name) != nil,
		st.holder == nil && now.Sub(st.grew) >= s.set.closeAfter:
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

// read returns the next records of st, and moves its position past them. more means that there is
// more to read.
func (s *Source) read(st *stream, now time.Time) (records [][]byte, more bool) {
	before := min(st.Offset, tailBytes)
	info, statErr := st.open.Stat() // before the read, so that Modified is not later than the text
	buf, err := st.open.read(s.buffer[:before+maxRecordBytes], st.Offset-before)
	if err = cmp.Or(err, statErr); err != nil {
		s.failed(err)
		if st.end = -1; statErr != nil || int64(len(buf)) <= before {
			return nil, false
		}
	}
	if int64(len(buf)) < before || !st.Tail.starts(buf[before-int64(st.Tail.Len):]) ||
		st.Offset == 0 && !st.Head.starts(buf) || st.lacksGlimpse() { // truncated or overwritten
		st.end, st.holder, s.changed = -1, nil, true
		return nil, false
	}
	text, encoding, skip := buf[before:], st.textEncoding(), 0
	if st.Offset == 0 {
		if encoding, skip = st.input.encoding.Detect(text); st.Head.Len == 0 && len(text) > 0 {
			st.Head, st.Arrived, s.dirty[st] = headOf(text), now.UnixNano(), true
		}
		if st.Encoding = ""; skip > 0 {
			st.Encoding = encoding.Name()
		}
	}
	text, atEnd, hole := st.withoutZeros(text, encoding)
	if st.open.unpack == nil && !st.polled {
		st.Size = info.Size()
	}
	if end := st.Offset + int64(len(text)); end != st.end && err == nil {
		st.end, st.grew = end, now
	}
	used := len(text)
	if !hole {
		quiet := now.Sub(st.grew)
		if !atEnd || err != nil {
			quiet = -1
		} else if st.open.unpack != nil {
			quiet = time.Duration(1<<63 - 1)
		}
		s.entries, used, more = s.assemble(st.input, text[skip:], encoding, quiet, !atEnd)
		if records = st.format(s.entries); used > 0 || skip == len(text) {
			used += skip
		}
	}
	if used > 0 {
		st.Offset, st.Tail = st.Offset+int64(used), tailOf(buf[:before+int64(used)])
		st.Modified = info.ModTime().UnixNano()
	}
	return records, more || !atEnd && used > 0
}

// lacksGlimpse reports whether the open file only has the same heading as the one that a scan saw.
func (st *stream) lacksGlimpse() bool {
	if st.proven() || st.GlimpseEnd <= st.Offset {
		return false
	}
	ok, err := st.open.has(st.GlimpseEnd, st.Glimpse)
	return !ok && err == nil // a read reports the error
}

// withoutZeros drops the zeros at the end of text, which was read at the offset. They are space that
// a program fills later, perhaps through a mapping that no event reports. But a hole, which a writer
// leaves when it keeps its offset after a truncation, is to be skipped.
func (st *stream) withoutZeros(text []byte, e lines.Encoding) (rest []byte, atEnd, hole bool) {
	const enough = "\x00\x00\x00\x00" // more than UTF-16 has
	atEnd = len(text) < maxRecordBytes
	if st.polled = st.open.unpack == nil && bytes.HasSuffix(text, []byte(enough)); !st.polled {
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
	if st.open, err = openContent(st.Name, st.File); err == nil {
		s.opened++
		return true
	}
	if st.end = -1; errors.Is(err, fs.ErrNotExist) {
		s.changed = true
	} else {
		s.failed(err)
		s.unopened[st.Name] = err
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
