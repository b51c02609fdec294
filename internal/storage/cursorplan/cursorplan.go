// Package cursorplan decides where each sink starts in a shard. Package fanout, which describes the rules, applies
// the decision, and weir config check prints it.
package cursorplan

import (
	"github.com/weir-agent/weir/internal/storage/cursorfile"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/wab/record"
)

// Shard is what is stored of a shard's delivery.
type Shard struct {
	Oldest segfile.Position            // the log's cursor
	Stored map[string]cursorfile.State // the sinks' cursors, by name
	// HasBacklog reports whether there are records at or after a position.
	HasBacklog func(from segfile.Position) bool
}

// Starts returns the cursor that each of the sinks starts with, given its sources. inherits means that a sink
// which is not among them has left a backlog.
func (s Shard) Starts(sinks map[string]record.SourceSet) (starts map[string]cursorfile.State, inherits bool) {
	for name, st := range s.Stored {
		from := st.Next
		if from.Before(s.Oldest) {
			from = s.Oldest
		}
		if _, kept := sinks[name]; !kept && s.HasBacklog(from) {
			inherits = true
		}
	}
	starts = map[string]cursorfile.State{}
	for name, sources := range sinks {
		st := s.Stored[name]
		if inherits && len(st.Routes) == 0 { // nothing says whether it has passed over that backlog
			st = cursorfile.State{}
		}
		// The log's cursor moves to the start of the next segment by itself, without passing a record.
		if st.Next.Before(s.Oldest) && s.Oldest.Index > 1 {
			st.Note.Stale = true
		}
		starts[name] = st.Reroute(sources, s.Oldest)
	}
	return starts, inherits
}
