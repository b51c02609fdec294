package filesource

import (
	"math"
	"slices"
	"time"
)

// Finish has Run return once it has stored what the files have now, with each multiline record that waits for more
// lines. An unfinished line is stored only if its file is closed or deleted. While the log refuses lines, Run keeps
// trying until its context is done. Stats then says what is left. Finish does not wait, and may be called before Run.
func (s *Source) Finish() { s.finishOnce.Do(func() { close(s.finishAsked) }) }

// lastRead is how far a stream is read after Finish. The zero value means that Finish does not cover it yet.
type lastRead struct {
	begun, done bool
	goal        int64
}

// reachedBy reports whether a read that ends at offset is the last.
func (l lastRead) reachedBy(offset int64, atEnd bool) bool {
	return l.begun && (atEnd || offset >= l.goal)
}

// noticeFinish starts the last reads, if Finish has been called.
func (s *Source) noticeFinish() {
	select {
	case <-s.finishAsked:
		if !s.finishing {
			s.finishing = true
			s.lastScan = time.Time{}
		}
	default:
	}
}

// noteMissedFinish clears Stats.Scanned if Run ends without the scan that Finish has asked for.
func (s *Source) noteMissedFinish() {
	hasScanned := s.finishing
	s.noticeFinish()
	if s.finishing && !hasScanned {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.unread.counted = false
	}
}

// setGoals fixes how far the active streams are read, so that a busy writer cannot keep the source running.
func (s *Source) setGoals() {
	for st := range s.active {
		if st.last.begun {
			continue
		}
		st.last = lastRead{begun: true, goal: math.MaxInt64}
		if size, found := st.sizeOnDisk(); found && !st.packed() {
			st.last.goal = size
		}
		s.activate(st)
	}
}

// hasFinished reports whether the work that Finish asks for is done.
func (s *Source) hasFinished() bool {
	if !s.finishing || s.undecided {
		return false
	}
	for st := range s.active {
		if !st.last.done && !st.failing {
			return false
		}
	}
	return true
}

// hasLastCopy reports whether a file with unstored text of st is gone, so that the next start could not read it.
func (s *Source) hasLastCopy(st *stream) bool {
	if st.holder == nil {
		return true
	}
	if st.Held == nil {
		return false
	}
	isGone := func(earlier earlierFile) bool {
		return !slices.ContainsFunc(s.streams, func(other *stream) bool {
			return other.ID == earlier.Stream && other.holder != nil
		})
	}
	return slices.ContainsFunc(st.Held.Earlier, isGone)
}
