package inventory

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/wab/cursorfile"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/segfile"
	"github.com/weir-agent/weir/wab/segment"
	"github.com/weir-agent/weir/wab/vfs"
)

// Change is what a configuration does to one sink's backlog.
type Change struct {
	Gains int64 // records in the log that it will get, and would not have
	Loses int64 // records that wait for it, and that it will not get
}

// ErrWouldNotStart means that a configuration does not fit its data directory.
var ErrWouldNotStart = errors.New("weir would not start")

// Changes returns, by the name of the sink, how starting with cfg changes the backlog. It reads the
// backlog only if sinks or routes have changed, and leaves out the records that it cannot read.
func Changes(fsys vfs.FS, cfg *config.Config, codec *segment.Codec) (map[string]Change, error) {
	segments, err := segfile.List(fsys)
	if err != nil || len(segments) == 0 {
		return nil, err
	}
	numbers, err := ReadNumbers(cfg.WAB.Dir)
	if err == nil {
		numbers, err = Renumber(fsys, cfg, codec, numbers)
	}
	if _, unread := errors.AsType[*fs.PathError](err); unread { // the daemon's user may have more rights
		return nil, err
	} else if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrWouldNotStart, err)
	}
	changes, plans := map[string]Change{}, map[int]*plan{}
	for _, info := range segments {
		p := plans[info.Shard]
		if p == nil {
			if p, err = planShard(fsys, cfg, numbers, info.Shard); err != nil {
				return nil, err
			}
			plans[info.Shard] = p
		}
		if !p.differs || info.Number < p.oldest.Segment {
			continue
		}
		info.Codec = codec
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

// plan holds the cursors of a shard's sinks, by name, before and after a change.
type plan struct {
	oldest        segfile.Position // the log's cursor
	before, after map[string]cursorfile.State
	differs       bool
}

// planShard follows the rules of fanout.Open.
func planShard(fsys vfs.FS, cfg *config.Config, numbers config.Numbers, shard int) (*plan, error) {
	log, stored, err := cursors(fsys, shard)
	if err != nil {
		return nil, err
	}
	p := &plan{oldest: log.Next, before: stored, after: map[string]cursorfile.State{}}
	if len(cfg.Sinks) == 0 {
		p.after[config.DefaultName] = log
	}
	inherits := false
	for name := range stored {
		inherits = inherits || !slices.ContainsFunc(cfg.Sinks, func(s config.Sink) bool { return s.Name == name })
	}
	for i := range cfg.Sinks {
		st := stored[cfg.Sinks[i].Name]
		if inherits && len(st.Routes) == 0 {
			st = cursorfile.State{}
		}
		p.after[cfg.Sinks[i].Name] = st.Reroute(cfg.SourcesFor(&cfg.Sinks[i], numbers), log.Next)
	}
	if len(stored) == 0 {
		p.before = map[string]cursorfile.State{config.DefaultName: log}
	}
	p.differs = inherits || !maps.EqualFunc(p.before, p.after, func(a, b cursorfile.State) bool {
		return len(a.Routes) == 0 ||
			slices.EqualFunc(a.Routes, b.Routes, func(x, y cursorfile.Route) bool { return x.Source == y.Source })
	})
	for name, st := range p.before {
		if next, kept := p.after[name]; kept && len(st.Routes) == 0 { // its sources are taken to be the same
			p.before[name] = st.Reroute(sourcesOf(next), log.Next)
		}
	}
	return p, nil
}

func sourcesOf(st cursorfile.State) record.SourceSet {
	var all []record.Source
	for _, r := range st.Routes {
		all = append(all, record.Source(r.Source))
	}
	return record.SetOf(all...)
}

// count adds a record to changes.
func (p *plan) count(changes map[string]Change, source record.Source, pos segfile.Position) {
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

// readOnly opens every file for reading.
type readOnly struct{ vfs.FS }

func (r readOnly) Open(name string) (vfs.File, error) { return r.OpenRead(name) }

// cursors returns the log's cursor in a shard, and that of each [[sink]] by name.
func cursors(fsys vfs.FS, shard int) (log cursorfile.State, sinks map[string]cursorfile.State, err error) {
	instance, err := instanceOf(fsys)
	if err != nil {
		return log, nil, err
	}
	dir := segfile.ShardDir(shard)
	entries, err := fsys.ReadDir(dir)
	sinks = map[string]cursorfile.State{}
	for _, e := range entries {
		name, ofSink := strings.CutPrefix(e.Name, "cursor.")
		if !ofSink && e.Name != "cursor" {
			continue
		}
		file := cursorfile.New(readOnly{fsys}, path.Join(dir, e.Name), instance, shard)
		st, failed := file.Load()
		if err = errors.Join(err, failed, file.Close()); ofSink {
			sinks[name] = st
		} else {
			log = st
		}
	}
	return log, sinks, err
}

// instanceOf returns the id of the data directory.
func instanceOf(fsys vfs.FS) (uint64, error) {
	file, err := fsys.OpenRead("instance")
	if err != nil {
		return 0, err
	}
	defer file.Close() // read only
	digits := make([]byte, 16)
	if _, err := segfile.ReadFull(file, digits, 0, false); err != nil {
		return 0, fmt.Errorf("read the instance file: %w", err)
	}
	id, _ := strconv.ParseUint(string(digits), 16, 64) // 0 matches no cursor, as a new id would not
	return id, nil
}
