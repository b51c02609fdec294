package lane

import "time"

// Stall tracks a lane that waits for reasons of its own: it backs off, is throttled, or follows spilled records.
type Stall struct {
	active    bool
	passedAt  time.Time // since when other lanes have gone past it
	spilledAt time.Time
}

// Set begins, continues or ends the stall.
func (s *Stall) Set(stalled bool) {
	s.active = stalled
	if !stalled {
		s.passedAt = time.Time{}
	}
}

// Active reports whether the lane is stalled.
func (s *Stall) Active() bool { return s.active }

// NotePassed notes that other lanes have gone past this one, and returns for how long that has been so.
func (s *Stall) NotePassed(now time.Time) time.Duration {
	if s.passedAt.IsZero() {
		s.passedAt = now
	}
	return now.Sub(s.passedAt)
}

// Passed reports whether NotePassed was called during this stall.
func (s *Stall) Passed() bool { return !s.passedAt.IsZero() }

// NoteSpilled notes that records of the lane have moved to the dead-letter store.
func (s *Stall) NoteSpilled(now time.Time) { s.spilledAt = now }

// SpilledAfter reports whether the lane is stalled, and has spilled records after that time.
func (s *Stall) SpilledAfter(at time.Time) bool { return s.active && s.spilledAt.After(at) }
