package drain

import (
	"cmp"
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// A lane that the endpoint holds or throttles is stalled. Other lanes go past it, but its records would
// soon fill the window, and keep the cursor from freeing the log. So they are deferred: they move to the
// dead-letter store as parked records, and are delivered from there.
//
// Only records that a working lane has passed are deferred. An outage of the whole endpoint leaves the
// backlog in the log.

const (
	// A lane that is passed stays in the window for deferAfter, or for deferCrowdedAfter if the room is needed.
	// The lanes of one outage do not all recover at the same instant.
	deferAfter        = 30 * time.Second
	deferCrowdedAfter = 2 * time.Second
	// bypassInterval is how often a shard with stalled records looks for something to do about them.
	bypassInterval = time.Second
)

// lookahead searches the log beyond a crowded window for a stream that has no record in it. It takes that
// stream's first record into the window, where it can pass the stalled ones.
type lookahead struct {
	reading bool
	at      wab.Position
	skipped []*lane // the records of only these lanes are between the window and at
	due     time.Time
}

// behindDeferred reports whether a lane that keeps its order may have earlier records in the store.
func (s *session) behindDeferred(l *lane) bool {
	if !s.drain.to.hasStreams() || !l.rule.Sequential() {
		return false
	}
	return l.deferring > 0 || s.drain.parking.holdsBack(l.Lane)
}

// bypassStalled keeps stalled lanes out of the way of the others. It returns when to call it again, or the
// zero time.
func (s *session) bypassStalled(now time.Time) time.Time {
	if !s.drain.to.hasStreams() {
		return time.Time{}
	}
	horizon, anyStalled := s.markStalled(now)
	if !anyStalled {
		return time.Time{}
	}
	passed := slices.DeleteFunc(s.inStage(ready), func(p *piece) bool {
		return !p.lane.stalled || p.excess || horizon.Before(p.extent().To)
	})
	switch {
	case !s.usage().crowded():
		s.deferAll(passed, deferAfter, now)
	case len(passed) > 0:
		s.deferAll(passed, deferCrowdedAfter, now)
	default:
		s.lookAhead(now)
	}
	return now.Add(bypassInterval)
}

// markStalled sets lane.stalled. It returns how far the other lanes have come, and whether the window has
// stalled records.
func (s *session) markStalled(now time.Time) (horizon wab.Position, anyStalled bool) {
	for _, l := range s.lanes {
		var throttled bool
		s.drain.pacer.with(func(p *pace.Pace) { throttled = p.Throttled(l.Stream, now) })
		l.stalled = throttled || l.backoff.Active() || s.behindDeferred(l)
		if !l.stalled {
			l.passedAt = time.Time{}
			horizon = last(horizon, l.horizon)
		} else if l.pieces > 0 {
			anyStalled = true
		}
	}
	return horizon, anyStalled
}

// deferAll defers the pieces of the lanes that have been passed for that long.
func (s *session) deferAll(passed []*piece, after time.Duration, now time.Time) {
	if len(passed) == 0 || len(s.inStage(storing)) > 0 || !s.drain.parking.isLoaded() {
		return
	}
	room := s.roomToDefer()
	for _, p := range passed {
		l := p.lane
		if l.passedAt.IsZero() {
			l.passedAt = now
		}
		earlierInFlight := l.rule.Sequential() && l.calls > 0
		if now.Sub(l.passedAt) < after || earlierInFlight || l.probe.underWay {
			continue
		}
		if s.holdBack(p, p.len()) { // only the first records of a key may move to the store
			return
		}
		room -= int64(p.size().Bytes + p.len()*letterOverhead)
		if room < 0 {
			return
		}
		l.cancelProbe()
		if s.expire(p, now) {
			return // what is left of it must not be passed by later pieces
		}
		l.deferredAt = now
		reason := "waits so that other tenants and signals can pass: " +
			cmp.Or(l.lastFailure.Reason, "earlier records are parked")
		s.deferPiece(p, reason, l.lastFailure.Status, now)
	}
}

// roomToDefer returns how many bytes of the store deferred records may still take. The rest is for bad records.
func (s *session) roomToDefer() int64 {
	store := s.drain.dead.Stats()
	return store.MaxBytes/4*3 - store.Bytes
}

// deferPiece sends p to the store. Its letters have no attempts; see isDeferred.
func (s *session) deferPiece(p *piece, reason string, status int, now time.Time) {
	p.lane.deferring++
	p.stage = storing
	p.letters = make([]deadletter.Letter, p.len())
	for i, r := range p.records {
		p.letters[i] = deadletter.Letter{Record: r, Shard: p.shard, Reason: reason, Status: status, Died: now, Parked: true}
	}
}

// isDeferred tells a deferred letter from one that was parked for its own failures.
func isDeferred(l *deadletter.Letter) bool { return l.Parked && l.Attempts == 0 }

// present reports whether the window has a record of l, or a probe does.
func (l *lane) present() bool { return l.pieces > 0 || l.probe.busy() }

// stale reports whether the search has skipped records that it would now want.
func (a *lookahead) stale() bool {
	return slices.ContainsFunc(a.skipped, func(l *lane) bool { return !l.present() })
}

// lookAhead starts to search the next part of the log.
func (s *session) lookAhead(now time.Time) {
	a := &s.lookahead
	if a.reading || a.due.After(now) {
		return
	}
	if a.stale() {
		*a = lookahead{}
	}
	r := wab.Range{From: last(a.at, s.read), To: s.shard.origin.shard.Stats().Committed}
	if !r.From.Before(r.To) {
		return
	}
	present := map[stream]bool{}
	a.skipped = nil
	for _, l := range s.lanes {
		if l.present() {
			present[l.stream] = true
			a.skipped = append(a.skipped, l)
		}
	}
	finished := slices.Clone(s.finished)
	var found items
	var end wab.Position
	a.reading = true
	s.background(func() (err error) {
		found, end, err = s.shard.origin.find(r, func(r *record.Record, at wab.Position) bool {
			of := s.drain.to.streamOf(r)
			return !finished.Has(at) && !present[of] && !of.rule.Keyed() // see keyscan.go for those
		})
		return err
	}, func(err error) { // the feed reports a read error when it gets there
		a.reading = false
		a.at = end
		if found.len() > 0 {
			s.admitAhead(found)
		} else if err != nil || end == r.From {
			a.due = time.Now().Add(readRetryDelay)
		}
	})
}

// admitAhead adds a record to the window that the feed has yet to read.
func (s *session) admitAhead(found items) {
	l := s.laneOf(s.drain.to.streamOf(&found.records[0]))
	if found.spans[0].From.Before(s.read) { // the feed was faster
		return
	}
	s.replace(nil, &piece{items: s.keys.track(found), lane: l, slot: &slot{memory: found.size().Bytes}})
}
