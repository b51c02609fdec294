package locate

import (
	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/internal/format/opening"
	"github.com/weir-agent/weir/internal/format/rule"
	"github.com/weir-agent/weir/internal/storage/cursorfile"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab/record"
)

// A tally does not say which records were filtered, so this file applies the configured rules again.

// sinkContent has the settings of a sink that depend on what a record says.
type sinkContent struct {
	rules *rule.Set
	ids   *opening.OwnIDs // may be nil
}

// verdict is what those settings say about one record.
type verdict struct {
	whyNot string // see rule.Set.WhyNot
	ownID  string // or ""
}

func contentOf(sinks []*config.Sink, records *opening.Table) map[string]sinkContent {
	all := map[string]sinkContent{}
	for _, s := range sinks {
		all[s.Name] = sinkContent{rules: s.Rules(records.ForRules()), ids: s.OwnIDs()}
	}
	return all
}

// verdictsOn takes a record as it is stored, and restored. The result is by the names of the sinks.
func (s *search) verdictsOn(stored *record.Record, first record.Record) map[string]verdict {
	all := map[string]verdict{}
	for name, sink := range s.content {
		v := verdict{whyNot: sink.rules.WhyNot(stored)}
		if id, ok := sink.ownID(first); ok {
			v.ownID = id.String()
		}
		all[name] = v
	}
	return all
}

func (c sinkContent) ownID(first record.Record) (id record.ID, ok bool) {
	if c.ids == nil {
		return id, false
	}
	return c.ids.Of(first)
}

// namesOwnID reports whether the query has an id under which a sink sends a restored record.
func (s *search) namesOwnID(first record.Record) bool {
	if s.query.digits == "" || s.query.segment != "" {
		return false
	}
	for _, sink := range s.content {
		if id, ok := sink.ownID(first); ok && s.query.names(record.Coordinate{ID: id}) {
			return true
		}
	}
	return false
}

// withRules corrects the fate that a cursor gives a record, which takes each filtered record for delivered.
func (s *search) withRules(f Fate, r *Record, sink string, cursor cursorfile.State) Fate {
	t, _ := tally.Of(cursor)
	configured, isConfigured := s.content[sink]
	areKnown := r.ID != "" && isConfigured && configured.rules.ID() == t.Rules.ID
	metFormerRules := r.pos.Before(t.Rules.From)
	whyNot := r.verdicts[sink].whyNot
	isTaken := tally.SourcesOf(cursor).Has(r.source) && t.Covers(r.source, r.pos)
	const either = "it was delivered or filtered"
	switch {
	case areKnown && whyNot != "" && f.State == Waiting:
		f.Reason += ", and will be filtered, because " + whyNot
	case areKnown && whyNot != "" && isTaken && !metFormerRules:
		return Fate{State: Filtered, Reason: whyNot}
	case f.State != Delivered || t.Filtered == 0:
	case r.ID == "":
		return Fate{State: Unknown, Reason: either + ", and is no longer on the disk"}
	case !areKnown:
		return Fate{State: Unknown, Reason: either + ", by other rules than this configuration has. " +
			"If the daemon has a configuration file, pass it with --config"}
	case whyNot != "":
		return Fate{State: Unknown, Reason: either + ", and the rules have changed since. By the present rules, " + whyNot}
	case metFormerRules && t.Rules.FilteredBefore > 0:
		return Fate{State: Unknown, Reason: either + ", and the rules have changed since. The present rules select it, " +
			"so weir replay would send it"}
	}
	return f
}
