package inventory

import (
	"errors"
	"io/fs"
	"maps"
	"slices"

	"github.com/weir-agent/weir/engine/datadir"
	"github.com/weir-agent/weir/engine/sinkplan"
	"github.com/weir-agent/weir/internal/storage/cursorfile"
	"github.com/weir-agent/weir/internal/storage/cursorplan"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// Change is what a configuration does to one sink's backlog.
type Change struct {
	Gains int64 // records in the log that it will get, and would not have
	Loses int64 // records that wait for it, and that it will not get
}

// Backlogs returns, by the name of the sink, how the start changes the backlog. It reads the
// backlog only if sinks or routes have changed, and leaves out the records that it cannot read.
func (c *SinkChange) Backlogs() (map[string]Change, error) {
	fsys := c.data
	segments, err := segfile.List(fsys)
	if err != nil || len(segments) == 0 {
		return nil, err
	}
	for i := range segments {
		segments[i].Codec = c.codec
	}
	changes, plans := map[string]Change{}, map[int]*shardPlan{}
	for _, info := range segments {
		p := plans[info.Shard]
		if p == nil {
			if p, err = planShard(fsys, &c.Plan, segments, info.Shard); err != nil {
				return nil, err
			}
			plans[info.Shard] = p
		}
		if !p.differs || info.Number < p.oldest.Segment {
			continue
		}
		_, err := segfile.Walk(fsys, info, func(r *record.Record, _ *segfile.Damage) error {
			if r != nil {
				p.count(changes, r.Source, segfile.Position{Segment: info.Number, Index: r.Index})
			}
			return nil
		})
		if _, corrupt := errors.AsType[*segfile.CorruptError](err); err != nil && !corrupt &&
			!errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return changes, nil
}

// shardPlan holds the cursors of a shard's sinks, by name, before and after a change.
type shardPlan struct {
	oldest        segfile.Position // the log's cursor
	before, after map[string]cursorfile.State
	differs       bool
}

func planShard(fsys vfs.FS, plan *sinkplan.Plan, segments []segfile.Info, shard int) (*shardPlan, error) {
	log, _, err := datadir.ShardCursors(fsys, shard)
	if err != nil {
		return nil, err
	}
	stored := map[string]cursorfile.State{} // by the names after the change
	sources := map[string]record.SourceSet{}
	for name, cursors := range plan.Removed {
		if cursor, exists := cursors[shard]; exists {
			stored[name] = cursor
		}
	}
	for _, s := range plan.Sinks {
		sources[s.Name] = s.Sources
		cursor, exists := s.Former[shard]
		if slices.Contains(s.LeavesLog, shard) { // the log's cursor lists no sources, because it has all of them
			cursor = cursor.Reroute(record.SourceSet{}, log.Next)
		}
		if exists {
			stored[s.Name] = cursor
		}
	}
	found := cursorplan.Shard{Oldest: log.Next, Stored: stored, HasBacklog: func(from segfile.Position) bool {
		return slices.ContainsFunc(segments, func(info segfile.Info) bool {
			return info.Shard == shard && hasRecordsFrom(fsys, info, from)
		})
	}}
	after, inherits := found.Starts(sources)
	p := &shardPlan{oldest: log.Next, before: stored, after: after}
	p.differs = inherits || !maps.EqualFunc(p.before, p.after, func(a, b cursorfile.State) bool {
		return len(a.Routes) == 0 ||
			slices.EqualFunc(a.Routes, b.Routes, func(x, y cursorfile.Route) bool { return x.Source == y.Source })
	})
	for name, st := range p.before {
		if next, kept := p.after[name]; kept && len(st.Routes) == 0 { // its sources are taken to be the same
			p.before[name] = st.Reroute(tally.SourcesOf(next), log.Next)
		}
	}
	return p, nil
}

// hasRecordsFrom reports whether a segment has a record at or after from. One that cannot be read may.
func hasRecordsFrom(fsys vfs.FS, info segfile.Info, from segfile.Position) bool {
	if info.Number < from.Segment {
		return false
	}
	if !info.Sealed {
		var err error
		info, err = segfile.Walk(fsys, info, func(*record.Record, *segfile.Damage) error { return nil })
		if err != nil {
			return true
		}
	}
	last := segfile.Position{Segment: info.Number, Index: info.Records}
	return info.Records > 0 && !last.Before(from)
}

// count adds a record to changes.
func (p *shardPlan) count(changes map[string]Change, source record.Source, pos segfile.Position) {
	needs := func(all map[string]cursorfile.State, name string) bool {
		st, ok := all[name]
		return ok && !pos.Before(p.oldest) && st.Needs(source, pos)
	}
	for name := range p.before {
		if c := changes[name]; needs(p.before, name) && !needs(p.after, name) {
			changes[name] = Change{c.Gains, c.Loses + 1}
		}
	}
	for name := range p.after {
		if c := changes[name]; needs(p.after, name) && !needs(p.before, name) {
			changes[name] = Change{c.Gains + 1, c.Loses}
		}
	}
}
