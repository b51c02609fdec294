package tracking

import (
	"math"
	"slices"
	"sync"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// Tracker connects the sources of one engine to its sinks. The zero value is ready to use. Add all sinks and then all
// sources, before any drain runs. After that, it is safe for concurrent use.
type Tracker struct {
	sinks    []*Sink
	sources  []*Source
	byNumber [math.MaxUint8 + 1]*Source

	withdrawals chan struct{} // capacity 1

	// mu guards the sinks, the sources and the terms. It is never held during I/O. The accounts and the WAL call in with
	// their own locks held, so nothing here calls them with this one.
	mu sync.Mutex
}

// AddSink adds a sink that takes those sources.
func (t *Tracker) AddSink(name string, sources record.SourceSet, letters *deadletter.Store) *Sink {
	s := &Sink{tracker: t, name: name, sources: sources, letters: letters, withdrawn: map[record.ID]wab.Position{}}
	t.sinks = append(t.sinks, s)
	return s
}

// AddSource adds a source whose copies go to the first shard of log. It may begin a term only if a sink takes it.
func (t *Tracker) AddSource(log *wab.Log, o Options) *Source {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.withdrawals == nil {
		t.withdrawals = make(chan struct{}, 1)
	}
	s := &Source{
		opts: o, wal: log, log: log.Writable()[0], run: log.Run(), changed: make(chan struct{}, 1),
		withdrawals: t.withdrawals, mu: &t.mu,
	}
	for _, sink := range t.sinks {
		if sink.sources.Has(o.Source) {
			s.sinks = append(s.sinks, sink)
		}
		sink.hasUnknownLetters = true // a sink keeps the letters of a source that it no longer takes
	}
	t.sources = append(t.sources, s)
	t.byNumber[o.Source] = s
	return s
}

// IsInUse reports whether any source is tracked.
func (t *Tracker) IsInUse() bool { return len(t.sources) > 0 }

// IsTracked reports whether the records of a source are copies.
func (t *Tracker) IsTracked(source record.Source) bool { return t.byNumber[source] != nil }

// Withdrawals is signalled when copies were withdrawn.
func (t *Tracker) Withdrawals() <-chan struct{} { return t.withdrawals }

// Audit ends each term that has lost a copy without a report. finished has, for each sink, the positions that it was
// done with at some moment before the call.
func (t *Tracker) Audit(finished map[*Sink]tally.Ranges) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.auditLocked(finished)
	for _, sink := range t.sinks {
		sink.forgetRemovedLocked(finished[sink])
	}
}

func (t *Tracker) auditLocked(finished map[*Sink]tally.Ranges) {
	for _, s := range t.sources {
		if term := s.lastingLocked(); term != nil {
			term.auditLocked(finished)
		}
	}
}

// termsOfLocked returns the lasting terms of the sources that a sink takes.
func (t *Tracker) termsOfLocked(sink *Sink) (terms []*Term) {
	for _, s := range t.sources {
		if term := s.lastingLocked(); term != nil && slices.Contains(s.sinks, sink) {
			terms = append(terms, term)
		}
	}
	return terms
}

func signal(to chan<- struct{}) {
	select {
	case to <- struct{}{}:
	default:
	}
}
