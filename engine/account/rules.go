package account

import (
	"github.com/weir-agent/weir/internal/delivery/host"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab/record"
)

// ruleSet is the rules of a sink between two changes.
type ruleSet struct {
	host.Rules
	// version rises with each change in this run. It is 0 only if the sink has never had rules.
	version uint64
}

// SetRules takes the sink's present rules. Its drain must not be running.
func (a *Account) SetRules(rules host.Rules) {
	a.mu.Lock()
	defer a.mu.Unlock()
	next := ruleSet{Rules: rules, version: a.rules.Load().version}
	for _, s := range a.shards {
		t := &s.tally
		if t.Rules.ID != rules.ID {
			finished := s.finishedLocked()
			t.Rules = tally.Rules{ID: rules.ID, From: finished[len(finished)-1].To, FilteredBefore: t.Filtered}
			s.noteLocked()
			next.version++
		} else if t.Rules != (tally.Rules{}) {
			next.version = max(next.version, 1)
		}
	}
	a.rules.Store(&next)
}

// Rules returns the sink's present rules. It takes no lock.
func (a *Account) Rules() host.Rules { return a.rules.Load().Rules }

// RulesVersion returns a number that changes with the sink's rules. It is 0 only if the sink has never had rules, so it
// never is the number of an earlier run's rules. It is safe for concurrent use.
func (w *Waiting) RulesVersion() uint64 { return w.account.rules.Load().version }

// filterLetters is GivenUp for letters that the rules leave out. They get no spans, so Tally.Filtering tells a start how
// many to take back if a crash has prevented their removal.
func (a *Account) filterLetters(letters []record.Coordinate, remove func() error) error {
	a.mu.Lock()
	for _, s := range a.shards {
		own := positions(s.number, letters)
		s.addLocked(tally.Outcome{Kind: tally.Filtered, Records: own.Count(), Ranges: own})
		s.tally.Total[tally.Moved] += own.Count()
		s.tally.Filtering = own.Count()
		s.separateOverlapsLocked(own)
		s.noteLocked()
	}
	a.mu.Unlock()
	_ = a.Store() // the log reports the failure

	err := remove()
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, s := range a.shards {
		if err != nil { // the drain repeats the call
			s.takeBackFiltered(positions(s.number, a.stillQueued(letters)).Count())
		}
		s.tally.Filtering = 0
		s.noteLocked()
	}
	return err
}

// takeBackFiltering undoes filterLetters at a start, as far as the queue has more letters than the tallies expect.
func (a *Account) takeBackFiltering() {
	for _, s := range a.shards {
		s.takeBackFiltered(uint64(max(-a.shortfallLocked(), 0)))
	}
}

// takeBackFiltered undoes filterLetters for up to n letters.
func (s *Shard) takeBackFiltered(n uint64) {
	t := &s.tally
	n = min(n, t.Filtering, t.Filtered, t.Total[tally.Moved])
	t.Filtered -= n
	t.Total[tally.Moved] -= n
}
