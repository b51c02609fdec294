package drain

import (
	"fmt"
	"time"

	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/wab/record"
)

// publish copies the session's state to the worker's stats. next is the time of the next attempt.
func (s *session) publish(next time.Time) {
	state, trouble := s.state()
	var oldest time.Time
	if len(s.slots) > 0 {
		oldest = s.slots[0].oldest
	}
	records := s.keys.held
	for _, p := range s.pieces {
		records += p.len()
	}
	var proven pace.Size
	s.drain.pacer.with(func(p *pace.Pace) { proven = p.ProvenSize() })
	s.worker.meter.update(func(st *ShardStats) {
		st.InFlight = len(s.slots)
		st.InFlightRecords = records
		st.NextAttempt = next
		st.Oldest = oldest
		st.Trouble = trouble
		st.OtherStreamsWork = s.othersWork()
		st.Blocking = s.blocking()
		st.RequestRecords = proven.Records
	})
	if s.err != nil {
		s.worker.setState(Failed, s.err.Error())
		return
	}
	s.publishState(state)
}

// state returns the worst state of any record in the window, and the trouble behind it.
func (s *session) state() (state State, trouble Trouble) {
	for _, l := range s.lanes {
		if l.pieces == 0 || s.oldestOf(l) == nil {
			continue
		}
		beingDeferred := l.stalled && time.Since(l.deferredAt) < deferAfter
		if beingDeferred && time.Since(s.oldestOf(l).records[0].Appended) < deferAfter {
			continue // its records come and go, and the retrier reports how they are doing
		}
		of, why := stateOf(&l.backoff, l.trouble), l.trouble
		if s.behindDeferred(l) {
			of, why = s.drain.parking.stateOf(l.Lane)
		}
		// The second condition only keeps the result from depending on the order of the map.
		if of > state || of == state && why > trouble {
			state = of
			trouble = why
		}
	}
	if l := s.keys.unpassed; l != nil && len(s.pieces) == 0 { // all that is left waits for the retrier
		state, trouble = s.drain.parking.stateOf(l.Lane)
	}
	switch {
	case s.hasOverflow(), s.stoppedByStore():
		state = DeadLetterFull
	case s.jobs.of[storing].failures > 0:
		state = max(state, Retrying)
	case len(s.slots) > 0 || len(s.pieces) > 0:
		state = max(state, Delivering)
	}
	return state, trouble
}

// othersWork reports whether a lane that works has gone past a stalled one.
func (s *session) othersWork() bool {
	passed, working := false, false
	for _, l := range s.lanes {
		passed = passed || !l.passedAt.IsZero()
		working = working || !l.stalled
	}
	return passed && working
}

// stateOf returns the state of a lane that has records to send.
func stateOf(backoff *pace.Backoff, trouble Trouble) State {
	switch {
	case !backoff.Active():
		return Delivering
	case backoff.Held() || trouble == RejectsAll:
		return Held
	}
	return Retrying
}

// blocking returns the oldest record if it fails while others may not overtake it.
func (s *session) blocking() record.Coordinate {
	if len(s.pieces) == 0 {
		return record.Coordinate{}
	}
	p := s.pieces[0]
	// If no other key can be delivered, nothing tells a bad record from an outage. Only an operator can then move it.
	blocksKey := p.lane.rule.Keyed() && p.lane.keepsFailing()
	if !p.lane.rule.Strict() && !blocksKey {
		return record.Coordinate{}
	}
	failedAlone := p.len() == 1 && !p.history.Since.IsZero()
	failedAsProbe := p.lane.probe.failedHead == p.spans[0].From
	if p.unanswered() && (failedAlone || failedAsProbe) {
		return p.records[0].Coordinate
	}
	return record.Coordinate{}
}

// publishState sets the worker's state to that of its records, unless the loop itself cannot send.
func (l *loop) publishState(state State) {
	var why string
	if l.drain.paused.Load() {
		state = Paused
	}
	l.worker.meter.update(func(st *ShardStats) {
		st.Hung = l.abandoned
		if state > Delivering {
			why = st.LastError
		}
	})
	if l.hung() {
		state = Failed
		why = fmt.Sprintf("%d sink calls are hung", l.abandoned)
	}
	l.worker.setState(state, why)
}
