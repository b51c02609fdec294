package replay

import (
	"context"
	"slices"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/internal/storage/cursorfile"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// pastRoutes is what a sink's cursor proves about one shard. The zero value proves nothing.
//
//	the records            are from                    and the sink was given
//	before begun           before its tally            nobody knows which; they backfill a new sink
//	between begun and from its former routes           some of them; see Plan.findGained
//	after that             the daemon's latest routes  those of the sources that it has
type pastRoutes struct {
	has, lacks  [routeCount]bool
	begun, from wab.Position
	cursor      wab.Position

	// countable means that the routes have changed, and that the tally has missed no record.
	countable bool
	since     time.Time // when the tally began
	finished  uint64    // how many records it has counted
}

func pastRoutesOf(cursor cursorfile.State) (past pastRoutes) {
	t, hasTally := tally.Of(cursor)
	for n := range past.has {
		listed := slices.ContainsFunc(cursor.Routes, func(r cursorfile.Route) bool { return r.Source == uint64(n) })
		past.lacks[n] = !listed && len(cursor.Routes) > 0
		past.has[n] = !past.lacks[n] && hasTally
	}
	// A change of routes sets From to the log's cursor, from where the sink gets a source that it has gained.
	past.from = t.From
	rerouted := t.Rerouted != wab.Position{}
	if rerouted && t.Rerouted.Before(t.From) { // From also moves when dead-letter files are lost
		past.from = t.Rerouted
	}
	past.begun = past.from // until findGained knows better
	past.cursor = cursor.Next
	past.countable = rerouted && t.Gaps == 0 && t.Total[tally.Uncounted] == 0
	past.since = time.Unix(int64(t.Since), 0)
	for _, kind := range []tally.Kind{
		tally.Passed, tally.Expired, tally.Discarded, tally.OverLimit, tally.Damaged, tally.Unreadable,
	} {
		past.finished += t.Total[kind]
	}
	past.finished += t.Withdrawn
	return past
}

// proves reports whether the daemon is known to have routed a record to the sink.
func (p *pastRoutes) proves(source record.Source, pos wab.Position) bool {
	return p.has[source] && !pos.Before(p.from)
}

func (p *pastRoutes) formerRoutes() tally.Ranges { return tally.Ranges{{From: p.begun, To: p.from}} }

// findGained marks the routes that the sink cannot have had all along. Its former routes are not stored, but the
// number of its records is. That number includes deleted records, so it proves less as records expire.
func (p *Plan) findGained(ctx context.Context) {
	reachesBack := func(s *shard) bool { return s.past.countable && s.selected[0].From.Before(s.past.from) }
	if p.opts.Routing == nil || !slices.ContainsFunc(p.shards, reachesBack) {
		return
	}
	var stored [routeCount]uint64
	var received uint64
	for _, s := range p.all { // whatever the range, so that a dry run, a replay and its continuation agree
		if s.past.countable {
			received += s.countFormer(ctx, &stored)
		}
	}
	for n, isGained := range gainedRoutes(p.routings, &stored, received) {
		p.routings[n].gained = isGained
	}
}

// countFormer adds the records that were stored under the sink's former routes to stored, and returns how many of
// them the sink can have received at most. It sets s.past.begun.
func (s *shard) countFormer(ctx context.Context, stored *[routeCount]uint64) (received uint64) {
	past := &s.past
	received = past.finished
	whole := s.withAllRecords()
	if len(whole.selected) == 0 {
		return received
	}
	whole.each(ctx, record.SourceSet{}, func(r *record.Record, pos wab.Position) {
		if pos.Before(past.begun) && !r.Appended.Before(past.since) {
			past.begun = pos
		}
		if past.formerRoutes().Has(pos) {
			stored[r.Source]++
		} else if past.proves(r.Source, pos) && pos.Before(past.cursor) && received > 0 {
			received--
		}
	})
	return received
}

// withAllRecords returns a shard that selects every readable record of the directory of s.
func (s *shard) withAllRecords() *shard {
	whole := &shard{number: s.number, data: s.data, codec: s.codec, torn: s.torn, synced: s.synced}
	for _, listed := range s.listed {
		f := &segmentFile{Segment: listed, shard: whole}
		if all, _ := f.selectRecords(allTime()); len(all) > 0 { // an unreadable segment only weakens the proof
			whole.files = append(whole.files, f)
			whole.selected = append(whole.selected, all...)
		}
	}
	return whole
}

// gainedRoutes returns the routes whose stored records a replay must skip, if the sink has received at most that
// many of them all.
func gainedRoutes(routes *routings, stored *[routeCount]uint64, received uint64) (gained [routeCount]bool) {
	var possible, wanted uint64 // the records of the routes that it can have had, and of those that it has now
	for n, count := range stored {
		gained[n] = count > received
		if gained[n] {
			continue
		}
		possible += count
		if routes[n].current == config.Routed {
			wanted += count
		}
	}
	if wanted <= received {
		return gained
	}
	// It has not had all of the others either. It had those without which its count cannot be explained.
	isNeeded := func(n int) bool { return !gained[n] && possible-stored[n] < received }
	var needed uint64
	for n, count := range stored {
		if isNeeded(n) {
			needed += count
		}
	}
	explained := needed <= received // otherwise deleted records are part of the count
	for n := range gained {
		gained[n] = !explained || !isNeeded(n)
	}
	return gained
}
