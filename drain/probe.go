package drain

import (
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/internal/blame"
	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// probe reads and sends the records that a lane's blame.Prober asks for. Meanwhile the lane sends nothing
// else, so no record is in two requests at once.
type probe struct {
	blame.Prober
	underWay   bool         // it is being read or sent
	loaded     *piece       // it was read, and waits for the pace
	newest     wab.Position // the end of the log when its newest record was last tried
	tries      wab.Position // what newest becomes once loaded is sent
	failedHead wab.Position // the last probe that failed while it was the oldest record of the lane
	watch      watch
}

func (p *probe) busy() bool { return p.Due() || p.underWay }

func (p *probe) accepted() {
	p.Accepted()
	p.loaded = nil
	p.newest = wab.Position{}
	p.tries = wab.Position{}
	p.watch = watch{}
}

// sendProbes takes the next step of each probe. It returns when to call it again, or the zero time.
func (s *session) sendProbes(now time.Time) (next time.Time) {
	for _, l := range s.lanes {
		switch {
		case l.probe.underWay || !l.probe.Due():
		case l.probe.loaded == nil:
			s.loadProbe(l)
		default:
			next = earliest(next, s.sendProbe(l, now))
		}
		awaitsTurn := l.probe.Waits() && !l.probe.underWay // which can be a whole hold away
		if !l.probe.busy() || awaitsTurn {
			next = earliest(next, s.lookForNew(l, now))
		}
	}
	return next
}

// candidates returns the records of the log that could be a probe for the piece oldest.
func (s *session) candidates(oldest *piece, log layout) layout {
	taken := slices.Clone(s.finished)
	for _, p := range s.pieces {
		if p.stage != ready || p.lane != oldest.lane {
			taken.Add(p.spans...)
		}
	}
	triedAlone := oldest.len() == 1 || s.drain.to.OneByOne
	if triedAlone && oldest.tries > 0 {
		taken.Add(oldest.spans[0])
	}
	open := log.within(tally.Ranges{{From: oldest.spans[0].From, To: log.end()}}.Without(taken))
	if oldest.lane.rule.Keyed() {
		return open.within(s.firstOfKeys(oldest.lane))
	}
	return open
}

// loadProbe starts to read the next probe of l.
func (s *session) loadProbe(l *lane) {
	oldest := s.oldestOf(l)
	if oldest == nil || oldest.stage == sending { // its answer will say whether a probe is needed
		l.probe.Cancel()
		return
	}
	origin, log := s.shard.origin, s.shard.origin.layout()
	end := s.searchedUpTo(l, log.end())
	open := s.candidates(oldest, log)
	if len(open) == 0 {
		l.probe.Cancel()
		l.probe.newest = end
		return
	}
	target := l.probe.Target(l.rule, open.count(), l.probe.newest != end)
	inFlight := l.calls > 0 // the newest record may be among those, and is then yet to be tried alone
	l.probe.tries = l.probe.newest
	if target == blame.Newest && !inFlight {
		l.probe.tries = end
	}
	wanted := func(r *record.Record, at wab.Position) bool {
		return tally.Ranges(open).Has(at) && s.drain.to.streamOf(r) == l.stream
	}
	var found items
	l.probe.underWay = true
	s.background(func() (err error) {
		if target == blame.Newest {
			found, err = origin.findLast(open, wanted)
		} else {
			found, _, err = origin.find(wab.Range{From: open.nth(target), To: open.end()}, wanted)
		}
		found = s.drain.to.keys.withKeys(found, l.stream)
		return err
	}, func(error) { // the feed reports a read error when it gets there
		l.probe.underWay = false
		if s.unexpired(found, time.Now()).len() == 0 {
			l.probe.newest = l.probe.tries
			l.probe.Failed(0)
		} else if l.probe.Due() {
			l.probe.loaded = &piece{items: found, lane: l}
		}
	})
}

// sendProbe sends the probe that is loaded. It returns when to try again, or the zero time.
func (s *session) sendProbe(l *lane, now time.Time) time.Time {
	p := l.probe.loaded
	kind := pace.Probe
	if l.probe.Waits() {
		if again, ok := l.backoff.Ask(now); !ok {
			return again
		}
		kind = pace.Delivery
	}
	t, again := s.permit(l.Lane, kind, p.size(), now)
	if t != nil {
		l.probe.loaded = nil
		l.probe.newest = l.probe.tries
		l.probe.underWay = true
		s.send(p, t, s.finishProbe)
	}
	return again
}

// cancelProbe calls off a probe that is not under way, because the records of l are about to change.
func (l *lane) cancelProbe() {
	l.probe.Cancel()
	l.probe.loaded = nil
}

// finishProbe applies the result of a probe.
func (s *session) finishProbe(p *piece, v result) pace.Failure {
	l := p.lane
	l.probe.underWay = false
	if v.refusal() != pace.None && l.probe.Throttled() {
		l.backoff.Fail(v.permit, s.drain.pacer.started(), s.opts.waits(), v.ended)
		return v.failures[0].ofEndpoint(&l.backoff)
	}
	if v.delivered == 0 {
		if oldest := s.oldestOf(l); oldest != nil && oldest.spans[0].From == p.spans[0].From {
			l.probe.failedHead = p.spans[0].From
		}
		l.probe.Failed(v.ended.Sub(v.permit.Started) + v.wait)
		s.separateFirst(p, v.outcomes[0])
		if len(v.failures) == 0 {
			return pace.None
		}
		if !s.drain.pacer.allowProbe(l.Lane) {
			l.probe.Cancel() // the next probe follows the next retry, after its backoff
		}
		return v.failures[0].ofEndpoint(&l.backoff)
	}
	s.accepted(p, v, true)
	for _, q := range s.inStage(ready) { // the window may hold the original
		if rest := s.unfinished(q.items); rest.len() < q.len() {
			s.replace(q, q.part(rest))
		}
	}
	return pace.None
}

// separateFirst makes a piece of a probe that is the first record of an ordered lane, if alone it fails
// otherwise than in its request. That request has two faults then, and one hides the other.
func (s *session) separateFirst(probe *piece, o sinks.Outcome) {
	p := s.oldestOf(probe.lane)
	if p == nil || !p.lane.rule.Sequential() || p.spans[0].From != probe.spans[0].From {
		return
	}
	if !o.Unsent && o.Status != p.outcome.Status {
		s.replace(p, p.part(p.slice(0, 1)), p.part(p.slice(1, p.len())))
	}
}
