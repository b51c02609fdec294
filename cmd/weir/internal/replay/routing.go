package replay

import (
	"cmp"
	"context"
	"slices"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/cursorfile"
	"github.com/weir-agent/weir/wab/record"
)

// routings has the routing of each number in the log.
type routings [len(config.Numbers{})]config.Routing

func newRoutings(numbers config.Numbers, routingOf func(config.Route) config.Routing) *routings {
	var all routings
	if routingOf == nil {
		return &all
	}
	for n, route := range numbers {
		all[n] = routingOf(route)
	}
	return &all
}

// candidates returns the sources that a reader has to look at. An empty set means all, so shard.takes has the last
// word.
func (r *routings) candidates() record.SourceSet {
	var all []record.Source
	for n, routing := range r {
		if routing != config.Elsewhere {
			all = append(all, record.Source(n))
		}
	}
	if len(all) == len(r) {
		return record.SourceSet{} // needs no filter
	}
	return record.SetOf(all...)
}

// pastRoutes is what a sink's cursor proves: the daemon has given the sink these sources ever since from. The zero
// value proves nothing.
type pastRoutes struct {
	sources [len(config.Numbers{})]bool
	from    wab.Position
	changed wab.Position // the sink had other routes before it
}

func pastRoutesOf(cursor cursorfile.State) (past pastRoutes) {
	t, ok := tally.Of(cursor)
	if !ok {
		return past
	}
	past.changed = t.Rerouted
	past.from = t.From
	if past.from.Before(t.Rerouted) {
		past.from = t.Rerouted
	}
	for n := range past.sources {
		listed := slices.ContainsFunc(cursor.Routes, func(r cursorfile.Route) bool { return r.Source == uint64(n) })
		past.sources[n] = listed || len(cursor.Routes) == 0
	}
	return past
}

// takes reports whether a record is part of the replay.
func (s *shard) takes(source record.Source, pos wab.Position) bool {
	switch s.routings[source] {
	case config.Elsewhere:
		return false
	case config.Unrouted:
		if !s.past.sources[source] || pos.Before(s.past.from) {
			return false
		}
	}
	return s.selected.Has(pos)
}

// countUnrouted adds the selected records that are skipped for lack of a route to p.Unrouted.
func (p *Plan) countUnrouted(ctx context.Context, s *shard) {
	start := s.selected[0].From
	var doubtful []record.Source
	for n, routing := range s.routings {
		if routing == config.Unrouted && !s.takes(record.Source(n), start) {
			doubtful = append(doubtful, record.Source(n))
		}
	}
	if len(doubtful) == 0 {
		return
	}
	reader := s.NewReader(start)
	defer reader.Close() // read-only
	reader.OnlySet(record.SetOf(doubtful...))
	var positions locator
	for ctx.Err() == nil && reader.Position().Before(s.end()) {
		batch, err := reader.Next(nil, batchRecords, batchBytes, wab.Position{})
		for i := range batch {
			pos := positions.of(&batch[i])
			if s.selected.Has(pos) && !s.takes(batch[i].Source, pos) {
				p.Unrouted[cmp.Or(p.Numbers[batch[i].Source].Source, "unknown")]++
			}
		}
		if err != nil {
			return // the run meets the same error, and reports it
		}
	}
}
