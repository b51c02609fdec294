package filesource

import (
	"errors"
	"io/fs"
	"slices"
	"time"
)

// errNotFoundYet means that a scan must find a file before it can be read.
var errNotFoundYet = errors.New("the file has moved")

// restore reads the text again that st held when an earlier run ended. It returns the records that the text
// already completes, which it does only if the options have changed.
func (s *Source) restore(st *stream, now time.Time) ([]entry, error) {
	was := st.Held
	j := &joiner{start: st.input.start, now: now}
	j.Earlier = was.Earlier
	files := append(slices.Clip(was.Earlier), earlierFile{Stream: st.ID, End: st.Offset})
	var losses []Loss
	for i := range was.Outputs {
		from := was.Outputs[i].From
		if from.Stream == "" {
			continue
		}
		complete := true
		for _, file := range files[was.fileIndex(from):] {
			start := location{Stream: file.Stream}
			if file.Stream == from.Stream {
				start = from
			}
			found, err := s.reread(st, j, i, start, file.End)
			if err != nil {
				return nil, err
			}
			complete = complete && found
		}
		o := &j.Outputs[i]
		o.Grew = min(was.Outputs[i].Grew, now.UnixNano()) // the clock may have been set back
		if lost := was.Outputs[i].Bytes - int64(len(o.record.text)+len(o.line.text)); !complete && lost > 0 {
			losses = append(losses, Loss{Path: st.Path, Offset: from.Offset, Bytes: lost})
		}
	}
	for _, loss := range losses {
		s.lose(st, loss)
		s.dirty[st] = true
	}
	st.Held = j.settled()
	return j.entries, nil
}

// reread gives j the lines of one output of st, from start to the offset end. It reports whether their file still
// has them all.
func (s *Source) reread(st *stream, j *joiner, output int, start location, end int64) (found bool, err error) {
	i := slices.IndexFunc(s.streams, func(other *stream) bool { return other.ID == start.Stream })
	if i < 0 || s.streams[i].State == missing || s.streams[i].hidden {
		return false, nil
	}
	owner := s.streams[i]
	file, err := openContent(owner.Name, owner.File, owner.Birth, &s.work)
	if owner.holder == nil || errors.Is(err, fs.ErrNotExist) {
		s.changed = true
		err = errNotFoundYet
	}
	if file != nil {
		defer file.Close() // read only
	}
	if err != nil {
		return false, err
	}
	encoding := owner.textEncoding()
	for offset := start.Offset; offset < end; {
		// The entries of j may refer to the text, so each read has its own buffer.
		want := min(end-offset, maxRecordBytes)
		text, err := file.read(make([]byte, want), offset)
		if err != nil || int64(len(text)) < want {
			return false, err
		}
		ending := goesOn
		if offset+want == end {
			ending = complete
		}
		all, used, _ := assemble(assembly{limit: len(text) + 1}, text, encoding, ending)
		for _, line := range all {
			e := owner.parseLine(line, text)
			if line.partial || outputIndex(e.output) != output {
				continue
			}
			at := location{Stream: start.Stream, Offset: offset + int64(line.from)}
			if at.Offset == start.Offset {
				at.Skip = min(start.Skip, len(e.text))
				e.text = e.text[at.Skip:]
			}
			j.add(e, at)
		}
		offset += int64(used)
	}
	return true, nil
}
