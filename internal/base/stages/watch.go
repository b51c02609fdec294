package stages

import (
	"slices"
	"sync"
	"time"

	"github.com/weir-agent/weir/internal/base/beat"
)

// suspendedAfter is the gap between two calls of a Watch from which the process counts as having been suspended.
const suspendedAfter = 3 * beat.Interval

// Watch measures how long each stage has stood still. It counts looks instead of reading a clock, so the time in
// which the whole process is suspended is not held against a stage. The zero value is ready to use, and safe for
// concurrent use.
type Watch struct {
	looking sync.Mutex // held during Look; Report does not wait for it, because a stage may not answer

	mu        sync.Mutex
	stages    []*watched // by kind; replaced, never changed
	awake     time.Time
	suspended Period
}

type watched struct {
	work  func() Work
	last  Work
	still time.Duration
	stall Stall // the latest
}

// Period is a span of time. To is zero while it lasts.
type Period struct{ From, To time.Time }

// Stall is a period in which a stage has finished nothing, although it should have.
type Stall struct {
	ID
	Period
	Subject string
}

// Lasts reports whether the stage is stalled now.
func (s Stall) Lasts() bool { return !s.From.IsZero() && s.To.IsZero() }

// Report is what a Watch has found.
type Report struct {
	// Stalls has the latest stall of each stage that has had one, by kind.
	Stalls []Stall
	// Suspended is the last period in which the process did not run, or zero.
	Suspended Period
}

// Add has a stage watched. work must not wait for I/O, or for a lock that the stage holds while it works.
func (w *Watch) Add(id ID, work func() Work) {
	w.mu.Lock()
	defer w.mu.Unlock()
	all := append(slices.Clone(w.stages), &watched{work: work, stall: Stall{ID: id}})
	slices.SortStableFunc(all, func(a, b *watched) int { return int(a.stall.Kind) - int(b.stall.Kind) })
	w.stages = all
}

// Look must be called once for each beat. It returns the stalls that have just begun or ended.
func (w *Watch) Look(now time.Time) (changed []Stall) {
	w.looking.Lock()
	defer w.looking.Unlock()
	w.mu.Lock()
	w.noteAwakeLocked(now)
	stages := w.stages
	w.mu.Unlock()

	var causes []Kind
	for _, s := range stages {
		work := s.work()
		if slices.ContainsFunc(causes, func(cause Kind) bool { return cause.Stops(s.stall.Kind) }) {
			work.Explained = true
		}
		w.mu.Lock()
		wasStalled := s.stall.Lasts()
		s.observe(work, now)
		w.mu.Unlock()
		if s.stall.Lasts() {
			causes = append(causes, s.stall.Kind)
		}
		if s.stall.Lasts() != wasStalled {
			changed = append(changed, s.stall)
		}
	}
	return changed
}

func (s *watched) observe(work Work, now time.Time) {
	hadToWork := s.last.Waiting && !s.last.Explained
	hasToWork := work.Waiting && !work.Explained
	if hadToWork && hasToWork && work.Finished == s.last.Finished {
		s.still += beat.Interval
	} else {
		s.still = 0
	}
	s.last = work

	overdue := s.still - work.Linger
	isStalled := overdue >= s.stall.Kind.Limit()
	switch {
	case isStalled && !s.stall.Lasts():
		s.stall.Period = Period{From: now.Add(-overdue)}
	case !isStalled && s.stall.Lasts():
		s.stall.To = now
	}
	if isStalled { // the cause may change while the stall lasts
		s.stall.Subject = work.Subject
	}
}

// Report returns the result of the last look.
func (w *Watch) Report(now time.Time) (r Report) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.noteAwakeLocked(now) // after a suspension, a status request can come before the next look
	r.Suspended = w.suspended
	for _, s := range w.stages {
		if !s.stall.From.IsZero() {
			r.Stalls = append(r.Stalls, s.stall)
		}
	}
	return r
}

func (w *Watch) noteAwakeLocked(now time.Time) {
	if !w.awake.IsZero() && now.Sub(w.awake) >= suspendedAfter {
		w.suspended = Period{From: w.awake, To: now}
	}
	if now.After(w.awake) {
		w.awake = now
	}
}
