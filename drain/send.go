package drain

import (
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// sendReady sends the ready pieces, oldest first, as far as the pace allows. It returns when to try again,
// or the zero time to wait for the next event.
func (s *session) sendReady(now time.Time) (next time.Time) {
	var waiting []*lane
	for i := 0; i < len(s.pieces); {
		p := s.pieces[i]
		if p.stage != ready || slices.Contains(waiting, p.lane) {
			i++
			continue
		}
		// A success changes the pieces from i on, so the one at i is looked at again.
		if again, ok := s.sendNext(i, now); !ok {
			waiting = append(waiting, p.lane)
			next = earliest(next, again)
		}
	}
	return next
}

// sendNext takes the next step for the lane whose oldest ready piece has the index i. If the lane has to
// wait, it returns false and when to try again.
func (s *session) sendNext(i int, now time.Time) (again time.Time, ok bool) {
	l := s.pieces[i].lane
	if s.pieces[i].slot.unmarked || l.probe.busy() || s.waitsForEarlier(i) {
		return time.Time{}, false
	}
	if again, ok := l.backoff.Ask(now); !ok {
		return again, false
	}
	p := s.whoseTurn(i)
	if s.expire(p, now) {
		return time.Time{}, true
	}
	limit := s.drain.to.callSize(s.drain.pacer, l.stream)
	if p.history.Suspect && l.classifier.Singly() {
		limit.Records = 1
	}
	p = s.topUp(p, limit)
	head := p.slice(0, p.fitting(limit))
	if s.holdBack(p, head.len()) {
		return time.Time{}, true
	}
	if s.tooFarAhead(p) {
		return time.Time{}, false
	}
	kind, changesAt := s.kindOf(p, now)
	t, again := s.permit(l.Lane, kind, head.size(), now)
	if t == nil {
		return earliest(again, changesAt), false
	}
	if head.len() < p.len() {
		whole := p
		p = whole.part(head)
		s.replace(whole, p, whole.part(whole.slice(head.len(), whole.len())))
	}
	l.suspectLast = p.history.Suspect
	s.send(p, t, s.finish)
	return time.Time{}, true
}

// waitsForEarlier reports whether the piece with the index i would overtake a record that it must not.
func (s *session) waitsForEarlier(i int) bool {
	l := s.pieces[i].lane
	switch {
	case l.rule.Keyed() && !s.drain.parking.isLoaded():
		return true
	case l.rule.Strict():
		return i > 0
	case l.rule.Sequential():
		return l.calls > 0 || s.behindDeferred(l)
	}
	return l.calls > 0 && s.drain.to.plan.ReceiverNeedsOrder()
}

// whoseTurn returns the piece to send, given the index of its lane's oldest ready one. Suspects take turns
// with later records, which so need not wait until a run of bad ones is sorted out.
func (s *session) whoseTurn(i int) *piece {
	oldest := s.pieces[i]
	l := oldest.lane
	oldestFirst := l.rule.Sequential() || l.backoff.Active()
	if oldestFirst || !oldest.history.Suspect || !l.suspectLast {
		return oldest
	}
	for _, p := range s.pieces[i:] {
		if p.lane == l && p.fresh() && !p.slot.unmarked && !s.tooFarAhead(p) {
			return p
		}
	}
	return oldest
}

// send starts one attempt at p.
func (s *session) send(p *piece, t *pace.Permit, finish func(*piece, result) pace.Failure) {
	p.stage = sending
	p.tries++
	if p.key == (record.ID{}) {
		p.key = record.BatchKey(p.records)
	}
	if !p.history.Since.IsZero() {
		s.worker.meter.update(func(st *ShardStats) { st.Retried += uint64(p.len()) })
	}
	p.lane.calls++
	p.lane.lastCall = t.Started
	p.lane.backoff.Start(t)
	b := sinks.Batch{Shard: p.shard, Records: p.records, Key: p.key, Attempt: p.tries}
	s.call(t, b, p.lane.rule, func(v result) pace.Failure {
		p.lane.calls--
		p.lane.backoff.End(t)
		return finish(p, v)
	})
}
