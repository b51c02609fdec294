package tracking

import (
	"errors"

	"github.com/weir-agent/weir/internal/delivery/host"
	"github.com/weir-agent/weir/wab/record"
)

// errRulesChanged ends a term, so that its originals meet the new rules, with all the fields that those read.
var errRulesChanged = errors.New("the rules of a sink have changed")

// FilterBy takes a function that returns the sink's rules. It is called without the Tracker's lock. Call FilterBy before
// any term begins.
func (s *Sink) FilterBy(rules func() host.Rules) { s.rules = rules }

// RulesChanged ends the terms of the sink's sources.
func (s *Sink) RulesChanged() {
	s.tracker.mu.Lock()
	defer s.tracker.mu.Unlock()
	for _, term := range s.tracker.termsOfLocked(s) {
		term.endLocked(errRulesChanged)
	}
}

// filter finishes new copies at the sinks whose rules leave them out. Their drains will find the same. But the drain of a
// sink that is down reads no further, and the originals that it does not want would fill their source's window.
func (t *Term) filter(copies []tracked, payloads [][]byte) {
	for i, sink := range t.source.sinks {
		rules := sink.rules()
		if rules.Match == nil {
			continue
		}
		for n, payload := range payloads {
			at := &copies[n].bySink[i]
			if !at.isConfirmed && !rules.Match(&record.Record{Source: t.source.opts.Source, Payload: payload}) {
				*at = atSink{state: finished}
			}
		}
	}
}
