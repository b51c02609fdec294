package filesource

import "time"

// textEnd is what is known about the end of the text that one read has returned.
type textEnd uint8

const (
	goesOn    textEnd = iota // the read was full, and the file has more
	growing                  // the file ends there for now
	paused                   // the same, for so long that a record of several lines is complete
	silent                   // the same, for so long that a carriage return is no start of CRLF
	abandoned                // the source stops waiting for the rest of a line, which may still come
	complete                 // nothing more will come
)

// endOf judges the end of the file of st, to which it has been read. A pause says nothing about an
// unfinished line: a program whose output is redirected writes blocks that end anywhere.
func (s *Source) endOf(st *stream, now time.Time) textEnd {
	quiet := now.Sub(st.grew)
	timeout := st.input.Options.LineTimeout
	// The modification time counts too, or each restart would begin the wait again.
	overdue := quiet >= timeout || now.Sub(time.Unix(0, st.Modified)) >= timeout
	leftByWriter := st.State == draining && !st.grew.After(st.rotated)
	switch {
	case st.packed():
		return complete
	case st.end == st.Offset && st.Held == nil:
		return growing
	case quiet < min(s.set.flushAfter, s.set.linePause, timeout) && !s.finishing:
		return growing
	case quiet < min(s.set.linePause, timeout) && !s.finishing: // some programs open the file for each write
		return paused
	case s.watcher.writers.haveClosed(st.open.File, st.Name):
		if st.hasGrown() { // the writer has flushed and closed it since the read
			return growing
		}
		return complete
	case s.finishing && s.hasLastCopy(st):
		return abandoned
	case quiet < min(s.set.linePause, timeout):
		return paused
	case overdue, leftByWriter:
		return abandoned
	}
	return silent
}

func (st *stream) hasGrown() bool {
	info, err := st.open.Stat()
	return err != nil || !st.polled && info.Size() > st.end
}
