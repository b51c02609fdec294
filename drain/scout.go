package drain

import (
	"cmp"
	"math/bits"
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/internal/policy"
	"github.com/weir-agent/weir/wab"
)

// aim is how the next probe is chosen. The first aim that has a record left is taken.
type aim uint8

const (
	// onward sends the records after an accepted probe, in growing batches. Not if order is kept.
	onward aim = iota
	// back searches by halves between the last failed probe and the accepted one.
	back
	// near sends the first records, each alone. They are the least out of order.
	near
	// newest sends the newest record, if it was not tried before.
	newest
	// spread sends a record anywhere, so that n probes are evenly spaced whatever n is.
	spread
)

// nearProbes is how many of the first records are tried, if order is kept. Otherwise it is one.
const nearProbes = 16

// scout looks for good records behind a front that fails. Its probes are copies: one that fails is
// dropped, and its records stay where they are. So the scout decides no record's fate.
type scout struct {
	order    policy.Order
	want     policy.Scouting // for the next probe
	reading  bool            // it is being read from the origin
	loaded   *piece          // it was read, and waits to be sent
	aim      aim             // of the last probe
	deadline time.Time       // until when a failed probe is followed by the next at once
	lookAt   time.Time       // in a hold, when to look for a new record

	from   wab.Position // for onward; zero if there is none
	size   int          // records for onward
	search wab.Range    // for back: from after the last failed probe to the accepted one
	nears  int          // near probes since a request was accepted
	tried  wab.Position // the end of the origin at the last newest probe
	spot   uint32       // counts the spread probes
}

// busy reports whether a probe is due or under way.
func (k *scout) busy() bool { return k.want != policy.NoProbe || k.reading || k.loaded != nil }

// frontAnswered takes note of a request from the front.
func (k *scout) frontAnswered(o policy.Outcome, a policy.Action) {
	if o.Accepted > 0 {
		k.from, k.search, k.nears, k.tried = wab.Position{}, wab.Range{}, 0, wab.Position{}
	}
	if o.Accepted > 0 || o.Unsent {
		k.want, k.lookAt = policy.NoProbe, time.Time{}
	}
	// A failure does not call off the probe that another one, in flight at the same time, asked for.
	k.want, k.deadline = max(k.want, a.Probe), o.End.Add(policy.Patience/4)
	if a.Pace == policy.Hold && !o.Unsent {
		k.lookAt = o.End.Add(policy.Patience)
	}
	if k.want == policy.FollowUp && k.from == (wab.Position{}) && !k.search.From.Before(k.search.To) {
		k.want = policy.NoProbe
	}
}

// choose sets the aim of the next probe. It returns where to read and how many records, or 0.
// open is the records that are neither finished nor in flight.
func (k *scout) choose(open layout, end wab.Position) (r wab.Range, n int) {
	if k.from != (wab.Position{}) {
		if rest := open.within(ranges{{From: k.from, To: end}}); len(rest) > 0 {
			k.aim = onward
			return wab.Range{From: rest[0].From, To: end}, k.size
		}
	}
	if between := open.within(ranges{k.search}); k.search.From.Before(k.search.To) && len(between) > 0 {
		k.aim = back
		return wab.Range{From: between.nth(between.count() / 2), To: k.search.To}, 1
	}
	k.search.To = k.search.From
	switch count := open.count(); {
	case k.want != policy.Explore:
		return r, 0
	case count == 0:
		k.tried = end
		return r, 0
	case k.order == policy.Always:
		k.aim, r = near, wab.Range{From: open.nth(0), To: end}
	case k.nears == 0 || k.order == policy.Mostly && k.nears < min(nearProbes, count):
		k.aim, r = near, wab.Range{From: open.nth(k.nears), To: end}
	case k.tried != end && k.aim != newest:
		k.aim, k.tried, r = newest, end, wab.Range{From: open[0].From, To: end}
	default:
		k.spot++
		at := open.nth(int(uint64(bits.Reverse32(k.spot)) * uint64(count) >> 32))
		k.aim, r = spread, wab.Range{From: at, To: end}
	}
	return r, 1
}

// accepted takes note of a probe that the endpoint accepted.
func (k *scout) accepted(r wab.Range, most int) {
	switch {
	case k.order == policy.Always:
	case k.aim == onward:
		k.size = min(2*k.size, most)
	case k.aim != back && !k.search.From.Before(r.From):
		k.search = wab.Range{To: r.From}
	default:
		k.search.To = r.From
	}
	if k.aim != onward {
		k.size = 2
	}
	if k.order == policy.Any {
		k.from = r.To
	}
	k.want, k.nears = policy.NoProbe, 0
}

// failed takes note of a probe of n records that failed, or found none. It reports whether the next
// may follow at once.
func (k *scout) failed(r wab.Range, n int, now time.Time) bool {
	switch {
	case k.aim == onward && n > 1:
		k.size = n / 2
	case k.aim == onward:
		k.from = wab.Position{}
	case k.aim == back && n == 0:
		k.search.To = r.From
	case k.aim == back:
		k.search.From = r.To
	case k.aim == near:
		if k.nears++; k.nears > 1 && !now.Before(k.deadline) && k.order == policy.Mostly {
			k.nears = max(k.nears, nearProbes)
			return true
		}
	}
	return k.aim != spread && k.order != policy.Always && now.Before(k.deadline)
}

// probeCall returns the probe in flight, or nil.
func (s *session) probeCall() *call {
	for _, c := range s.calls {
		if c.source == policy.Probe {
			return c
		}
	}
	return nil
}

// taken returns the records that a probe must leave out: those that are finished, and those that
// are in flight or on their way to the dead-letter store.
func (s *session) taken() ranges {
	set := append(ranges(nil), s.finished...)
	for _, p := range s.pieces {
		if p.stage != ready && p.stage != marking {
			set.add(p.spans...)
		}
	}
	return set
}

// sendProbe reads and sends a probe if one is due. It returns when to try again, or the zero time.
func (s *session) sendProbe(now time.Time) time.Time {
	k := &s.scout
	front := s.front()
	if front == nil || k.want == policy.NoProbe {
		k.want, k.loaded = policy.NoProbe, nil
	}
	switch {
	case !k.busy() || k.reading || s.probeCall() != nil || k.order != policy.Any && len(s.calls) > 0:
	case s.gate.notBefore.After(now):
		return s.gate.notBefore
	case k.loaded == nil:
		s.loadProbe(front)
	default:
		p := k.loaded
		r, it := p.extent(), p.without(s.taken())
		if it = s.unexpired(it, now); it.len() == 0 {
			if k.loaded = nil; k.aim == newest { // the front took it while it was read
				k.tried = wab.Position{}
			}
			s.probeFailed(r, 1, now)
			return now
		}
		if at, ok := s.worker.drain.limiter.take(now, it.len()); !ok {
			return at
		}
		k.loaded, p.items = nil, it
		s.send(p, policy.Probe, now)
	}
	return time.Time{}
}

// lookForNew ends a hold if a record has arrived, because that one may be good. It returns when to
// look again, or the zero time.
func (s *session) lookForNew(now time.Time) time.Time {
	k := &s.scout
	switch {
	case !s.gate.held || k.lookAt.IsZero() || k.order == policy.Always || s.front() == nil:
		return time.Time{}
	case k.lookAt.After(now):
		return k.lookAt
	case k.tried.Before(s.worker.origin.layout().end()):
		s.gate.retryAt = now
	}
	k.lookAt = now.Add(policy.Patience)
	return k.lookAt
}

// loadProbe starts to read the next probe.
func (s *session) loadProbe(front *piece) {
	k, o := &s.scout, s.worker.origin
	all, taken := o.layout(), s.taken()
	if front.len() == 1 && front.tries > 0 || s.state.OneByOne { // the front has just tried it alone
		if k.order == policy.Always {
			k.want = policy.NoProbe
			return
		}
		taken.add(front.spans[0])
	}
	tried := k.tried
	r, n := k.choose(all.within(taken.gaps(wab.Range{From: s.at, To: all.end()})), all.end())
	if slices.ContainsFunc(s.calls, func(c *call) bool { return !c.piece.extent().To.Before(all.end()) }) {
		k.tried = tried // the newest record is in flight with others, so it is yet to be tried alone
	}
	if n == 0 {
		k.want = policy.NoProbe
		return
	}
	k.reading = true
	var it items
	limit := cmp.Or(s.state.Limit(), policy.Size{Records: n, Bytes: s.opts.BatchBytes})
	limit.Records = min(limit.Records, n)
	last := k.aim == newest
	if last {
		all = all.within(taken.gaps(r))
	}
	s.background(func() (err error) {
		if last {
			it, err = readLast(o, all)
		} else {
			it, err = o.read(r, limit)
		}
		return err
	}, func(error) { // the feed reports read errors when it gets there
		k.reading = false
		if it.len() == 0 {
			s.probeFailed(r, 0, time.Now())
			return
		}
		k.loaded = &piece{items: it}
	})
}

// readLast returns the last record in l that the origin delivers, if there is one.
func readLast(o origin, l layout) (items, error) {
	for n, count := 1, l.count(); ; n *= 64 {
		var found items
		r := wab.Range{From: l.nth(max(count-n, 0)), To: l.end()}
		for {
			it, err := o.read(r, policy.Size{Records: n, Bytes: 1 << 20})
			if err != nil {
				return found, err
			}
			if it.len() == 0 {
				break
			}
			found, r.From = it.slice(it.len()-1, it.len()), it.extent().To
		}
		if found.len() > 0 || n >= count {
			return found, nil
		}
	}
}

func (s *session) probeFailed(r wab.Range, n int, now time.Time) {
	if !s.scout.failed(r, n, now) {
		s.scout.want = policy.NoProbe
	}
}

// finishProbe applies the outcome of a probe. settle holds the dead letters that it delivered.
func (s *session) finishProbe(c *call, o policy.Outcome, settle *piece) {
	k, p := &s.scout, c.piece
	if o.Accepted == 0 {
		s.probeFailed(p.extent(), p.len(), o.End)
		if o.Waits {
			k.want = policy.NoProbe
		}
		return
	}
	if bad := k.search.From; s.at.Before(bad) && !p.spans[0].From.Before(bad) {
		o.Between = s.worker.origin.layout().within(s.finished.gaps(wab.Range{From: s.at, To: bad})).count()
	}
	if k.accepted(p.extent(), s.opts.BatchRecords); o.Accepted < p.len() {
		k.from = wab.Position{}
	}
	s.decide(c, o)
	for _, q := range slices.Clone(s.pieces) {
		if q.stage != ready {
			continue
		}
		if it := s.unfinished(q.items); it.len() < q.len() {
			s.replace(q, q.part(it))
		}
	}
	s.replace(nil, settle)
	s.confirm()
}
