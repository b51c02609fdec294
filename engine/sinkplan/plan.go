// Package sinkplan decides what a start does with the sinks that a data directory has had. Make is a pure function of
// what the directory stores and of the configured sinks. engine.Open applies its plan, and weir config check prints it.
//
// This package is not promised to other programs: see docs/reference/compatibility.md.
//
// A sink continues if it keeps its cursor, its finished ranges, its tally and its dead-letter queue (DLQ). It then gets
// no record twice. These are the cases:
//
//	the configured sink                                       is        and starts
//	has the name of a stored sink, as [sink] or as [[sink]]   Kept      where it stopped
//	has a new name, and the target of one sink that is gone   Renamed   where that sink stopped
//	is any other                                              Added     at the log's cursor, with a new balance
//
// A stored sink that no configured sink continues is removed. Its letters go to the sinks that take their source.
//
// A sink that is added, or gains a source, may lack earlier records that wait in the DLQs of the other sinks. If it
// keeps an order, it gets copies of those; package account says of which.
package sinkplan

import (
	"maps"
	"math"
	"slices"

	"github.com/weir-agent/weir/engine/datadir"
	"github.com/weir-agent/weir/internal/storage/cursorfile"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab/record"
)

// Cursors has the cursors of one sink, by shard.
type Cursors = map[int]cursorfile.State

// Configured describes a sink of the configuration.
type Configured struct {
	Name string
	// IsOnly is set for a [sink] section and for a spool, which deliver from the log's own cursor where they can.
	IsOnly  bool
	Sources record.SourceSet
	// Target is a digest of the sink's type and destination. A sink without one is never taken for a renamed sink.
	Target   string
	OrderKey string
	// IsHeld says that the sink delivers nothing in this run.
	IsHeld bool
}

// Origin says how a sink relates to those of the last run.
type Origin uint8

// The rows of the table in the package comment.
const (
	Added Origin = iota
	Kept
	Renamed
)

// Doubt says why an added sink was not recognized as a renamed one, although a sink is gone.
type Doubt uint8

// The reasons for a doubt.
const (
	NoDoubt       Doubt = iota
	TargetUnknown       // the last run stored no targets, as releases before 1.8.0 do not
	Ambiguous           // several new sinks, or several that are gone, have that target
	QueueInUse          // an earlier sink of the new name has left letters
	Unreadable          // some cursors cannot be read or stored
)

// Sink is the plan for one configured sink.
type Sink struct {
	Configured
	Origin Origin
	// Was is the name of the sink that it continues, or "".
	Was   string
	Doubt Doubt
	// TakesTargetOf names another sink that had this sink's target, and has it no longer, as after a swap of names.
	// The records that waited for that sink follow its name, so the target does not get them.
	TakesTargetOf string
	// Former has the cursors that continue, each with its finished ranges and its tally.
	Former Cursors
	// Cursor names the cursor from which the sink delivers in this run. It may be datadir.LogCursor.
	Cursor string
	// LeavesLog lists the shards in which the log's cursor is the sink's, and must first become a named one.
	LeavesLog []int
	// ReturnsToLog says that the sink's named cursors become those of the log.
	ReturnsToLog bool

	// Gains has the sources whose earlier records the sink has not had, in any shard.
	Gains tally.SourceBits
	// CopiesFrom names the configured sinks whose letters of a gained source it may get copies of.
	CopiesFrom []string
	// MayBeRenamed is set for an added sink while a named sink is removed. Its endpoint may then have had the
	// records that it would copy, so CopiesFrom lacks the sinks whose copies would not end on the newest record.
	MayBeRenamed bool
}

// Plan says what becomes of every sink.
type Plan struct {
	Sinks []Sink // in the order of the configuration
	// Removed has the cursors of the sinks that end now, by their names.
	Removed map[string]Cursors
	// RemovedQueues names the DLQs that belong to no configured sink, also those of earlier changes.
	RemovedQueues []string
	// Unfinished lists the cursors of a rename that a crash has interrupted. They are settled before anything else.
	Unfinished []Move
	// ChangesNothing is set if the only sink is held. The stored sinks then stay as they are for a later run.
	ChangesNothing bool
	// Roster is what to store about the sinks.
	Roster Roster
}

// Make returns the plan for a start with the configured sinks, of which there is at least one.
func Make(stored Stored, configured []Configured) Plan {
	former := stored.sinks()
	plan := Plan{Removed: map[string]Cursors{}, Unfinished: stored.unfinished()}
	if first := configured[0]; first.IsOnly && first.IsHeld {
		return planForHeldSink(stored, former[first.Name], first)
	}

	isConfigured := func(name string) bool {
		return slices.ContainsFunc(configured, func(c Configured) bool { return c.Name == name })
	}
	gone := slices.DeleteFunc(slices.Sorted(maps.Keys(former)), isConfigured)
	fresh := slices.DeleteFunc(slices.Clone(configured), func(c Configured) bool { return former[c.Name].exists() })
	for _, c := range configured {
		s := Sink{Configured: c, Origin: Kept, Was: c.Name}
		if !former[c.Name].exists() {
			s.Origin, s.Was, s.Doubt = stored.findRename(c, fresh, gone)
		}
		if s.Origin != Renamed && s.Doubt == NoDoubt {
			s.TakesTargetOf = stored.findFormerOwner(c, configured, former)
		}
		s.placeCursor(former[s.Was])
		plan.Sinks = append(plan.Sinks, s)
	}

	removesNamedSink := false
	for name, was := range former {
		if !plan.continues(name) {
			plan.Removed[name] = was.cursors
			removesNamedSink = removesNamedSink || len(was.onLog) < len(was.cursors)
		}
	}
	for i := range plan.Sinks {
		s := &plan.Sinks[i]
		s.MayBeRenamed = s.Origin == Added && removesNamedSink
		s.planCopies(configured)
	}
	for _, name := range slices.Sorted(maps.Keys(stored.Queues)) {
		if !isConfigured(name) && !plan.continues(name) {
			plan.RemovedQueues = append(plan.RemovedQueues, name)
		}
	}
	plan.Roster = stored.Roster.next(plan.Sinks)
	return plan
}

func planForHeldSink(stored Stored, was formerSink, c Configured) Plan {
	s := Sink{Configured: c, Cursor: datadir.LogCursor}
	if was.exists() && len(was.onLog) == len(was.cursors) {
		s.Origin = Kept
		s.Was = c.Name
		s.Former = was.cursors
	}
	others := slices.DeleteFunc(slices.Sorted(maps.Keys(stored.Queues)), func(name string) bool { return name == c.Name })
	return Plan{Sinks: []Sink{s}, RemovedQueues: others, ChangesNothing: true, Roster: stored.Roster}
}

func (p *Plan) continues(name string) bool {
	return slices.ContainsFunc(p.Sinks, func(s Sink) bool { return s.Was == name })
}

// QueueName returns the name under which the sink's DLQ is stored before the plan is applied.
func (s *Sink) QueueName() string {
	if s.Origin == Renamed {
		return s.Was
	}
	return s.Name
}

// findRename returns the sink that c continues. fresh has all configured sinks with new names, and gone the names that
// are no longer configured.
func (st *Stored) findRename(c Configured, fresh []Configured, gone []string) (Origin, string, Doubt) {
	if len(gone) == 0 || c.Target == "" {
		return Added, "", NoDoubt
	}
	var matches []string
	someAreUnknown := false
	for _, name := range gone {
		target := st.Roster.Find(name).Target
		someAreUnknown = someAreUnknown || target == ""
		if target == c.Target {
			matches = append(matches, name)
		}
	}
	hasRival := slices.ContainsFunc(fresh, func(other Configured) bool {
		return other.Name != c.Name && other.Target == c.Target
	})
	switch {
	case len(matches) == 0 && someAreUnknown:
		return Added, "", TargetUnknown
	case len(matches) == 0:
		return Added, "", NoDoubt
	case len(matches) > 1, hasRival:
		return Added, "", Ambiguous
	case st.Queues[c.Name].HasLetters:
		return Added, "", QueueInUse
	case st.IsPartial, st.IsFull:
		return Added, "", Unreadable
	}
	return Renamed, matches[0], NoDoubt
}

// findFormerOwner returns the stored sink that gives up the target which c gets, or "".
func (st *Stored) findFormerOwner(c Configured, configured []Configured, former map[string]formerSink) string {
	if c.Target == "" || st.Roster.Find(c.Name).Target == c.Target {
		return ""
	}
	for _, entry := range st.Roster {
		keepsTarget := slices.ContainsFunc(configured, func(other Configured) bool {
			return other.Name == entry.Name && other.Target == entry.Target
		})
		if entry.Target == c.Target && former[entry.Name].exists() && !keepsTarget {
			return entry.Name
		}
	}
	return ""
}

// placeCursor decides from which cursor the sink delivers.
//
// The log's cursor has one position for all sources. So the only sink keeps a named cursor for as long as it is further
// on for some sources than for others, as after it has gained one.
func (s *Sink) placeCursor(was formerSink) {
	s.Former = was.cursors
	s.Cursor = s.Name
	hasNamedCursors := len(was.onLog) < len(was.cursors)
	fitsLog := s.Sources.All()
	for _, cursor := range was.cursors {
		fitsLog = fitsLog && isEvenForAllSources(cursor)
	}
	if s.IsOnly && (fitsLog || !hasNamedCursors) {
		s.Cursor = datadir.LogCursor
		s.ReturnsToLog = hasNamedCursors
	}
	if s.Cursor != datadir.LogCursor || s.ReturnsToLog {
		s.LeavesLog = was.onLog
	}
}

// isEvenForAllSources reports whether a cursor takes every source, and has come equally far for each.
func isEvenForAllSources(cursor cursorfile.State) bool {
	takesAll := len(cursor.Routes) == 0 || len(cursor.Routes) > math.MaxUint8
	someAreAhead := slices.ContainsFunc(cursor.Routes, func(r cursorfile.Route) bool { return cursor.Next.Before(r.From) })
	return takesAll && !someAreAhead && len(cursor.Receipts) == 0
}

func (s *Sink) planCopies(configured []Configured) {
	if len(s.Former) == 0 {
		s.Gains = tally.BitsOf(s.Sources)
	}
	for _, cursor := range s.Former {
		s.Gains = s.Gains.With(gains(cursor, s.Sources))
	}
	for _, other := range configured {
		mayEndOnOldRecord := s.MayBeRenamed && other.OrderKey != s.OrderKey
		if other.Name != s.Name && !mayEndOnOldRecord {
			s.CopiesFrom = append(s.CopiesFrom, other.Name)
		}
	}
}

// gains includes the sources that an earlier start has added, if it has not finished their copy.
func gains(cursor cursorfile.State, sources record.SourceSet) tally.SourceBits {
	t, hasTally := tally.Of(cursor)
	if !hasTally {
		return tally.BitsOf(sources)
	}
	t.Reroute(tally.SourcesOf(cursor), sources, cursor.Next)
	return t.Gained
}
