package tracking

import (
	"context"
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/engine/account"
	"github.com/weir-agent/weir/internal/delivery/host"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// Sink takes the reports of one sink's drain and account. It implements host.Copies.
type Sink struct {
	tracker *Tracker
	name    string
	sources record.SourceSet
	letters *deadletter.Store
	rules   func() host.Rules // see FilterBy

	// Guarded by tracker.mu:
	places account.Places
	// withdrawn has the copies that the sink has yet to remove. It lacks those that earlier runs left in the WAL, and
	// while hasUnknownLetters is set, also those in the DLQ.
	withdrawn         map[record.ID]wab.Position
	hasUnknownLetters bool
	hasNewlyWithdrawn bool
	lostLetters       int64     // deadletter.Stats.Lost at the last call
	failingSince      time.Time // see Progress
	sending           int       // likewise
	accepts           int64     // likewise
}

// Among reports whether any of the records is a copy.
func (s *Sink) Among(records []record.Record) bool {
	if !s.tracker.IsInUse() {
		return false
	}
	for i := range records {
		if s.tracker.IsTracked(records[i].Source) {
			return true
		}
	}
	return false
}

// Reread returns the sources of this sink that store their originals again after a discard.
func (s *Sink) Reread() (sources []record.Source) {
	for _, source := range s.tracker.sources {
		if !source.opts.FinishesGivenUp && s.sources.Has(source.opts.Source) {
			sources = append(sources, source.opts.Source)
		}
	}
	return sources
}

// Withdrawn says for each record whether it is a copy that must not be sent.
func (s *Sink) Withdrawn(records []record.Record) []bool {
	now := time.Now()
	s.tracker.mu.Lock()
	defer s.tracker.mu.Unlock()
	answers := make([]bool, len(records))
	for i := range records {
		r := &records[i]
		answers[i] = s.tracker.IsTracked(r.Source) && s.termOfLocked(r, now) == nil
	}
	return answers
}

// IsWithdrawn is like Withdrawn for one record.
func (s *Sink) IsWithdrawn(r *record.Record) bool {
	if !s.tracker.IsTracked(r.Source) {
		return false
	}
	s.tracker.mu.Lock()
	defer s.tracker.mu.Unlock()
	return s.termOfLocked(r, time.Now()) == nil
}

// KnownFailures returns the failure of each record that begins as parked or rejected, or nil if there is none.
func (s *Sink) KnownFailures(records []record.Record) (failures []*host.Failure) {
	s.tracker.mu.Lock()
	defer s.tracker.mu.Unlock()
	for i := range records {
		past := s.knownFailureLocked(&records[i])
		if past == nil {
			continue
		}
		if failures == nil {
			failures = make([]*host.Failure, len(records))
		}
		failures[i] = &host.Failure{Reason: past.Reason, Status: past.Status, IsParked: past.Fate == Parked}
	}
	return failures
}

func (s *Sink) knownFailureLocked(r *record.Record) *Past {
	if !s.tracker.IsTracked(r.Source) {
		return nil
	}
	term := s.tracker.byNumber[r.Source].lastingLocked()
	if term == nil || !term.hasPasts {
		return nil
	}
	c := term.byID[r.ID]
	i := slices.Index(term.source.sinks, s)
	if c == nil || i < 0 || !c.bySink[i].isSettled {
		return nil
	}
	return c.bySink[i].failure
}

// AwaitPasts returns once the tracker knows the pasts of the records, or ctx is done. A drain can read a copy before its
// append has registered it.
func (s *Sink) AwaitPasts(ctx context.Context, records []record.Record) {
	for _, source := range s.tracker.sources {
		var unregistered <-chan struct{}
		s.tracker.mu.Lock()
		if term := source.lastingLocked(); term != nil && term.writing != nil && term.writing.hasPasts {
			_, last, _ := s.places.Of(&records[len(records)-1].Coordinate)
			if !last.Before(term.end) {
				unregistered = term.writing.done
			}
		}
		s.tracker.mu.Unlock()
		if unregistered != nil {
			select {
			case <-unregistered:
			case <-ctx.Done():
			}
		}
	}
}

// termOfLocked returns the term of a copy, or nil if the copy is withdrawn.
func (s *Sink) termOfLocked(r *record.Record, now time.Time) *Term {
	term := s.tracker.byNumber[r.Source].lastingLocked()
	if term == nil || !term.has(r, &s.places) {
		return nil
	}
	if _, isWithdrawn := s.withdrawn[r.ID]; isWithdrawn {
		return nil
	}
	term.endIfExpiredLocked(now)
	return term.source.lastingLocked()
}

// sent is a copy in a call.
type sent struct {
	index int // in the call
	term  *Term
	copy  *tracked // nil if it is finished already, and sent again
}

// Sending returns nil if one of the records is withdrawn, or has a known failure. Otherwise the call counts as in flight
// until ended is called.
func (s *Sink) Sending(ctx context.Context, records []record.Record) (ended func([]sinks.Outcome)) {
	for {
		copies, unregistered, ok := s.startCall(records)
		if ok {
			return func(outcomes []sinks.Outcome) { s.endCall(copies, outcomes) }
		}
		if unregistered == nil {
			return nil
		}
		select {
		case <-unregistered:
		case <-ctx.Done():
			return nil
		}
	}
}

// startCall returns false if the call must not start. If that is because an append has yet to register a record, it
// also returns a channel that is closed at the end of that append, which may still fail for an earlier record.
func (s *Sink) startCall(records []record.Record) (copies []sent, unregistered <-chan struct{}, ok bool) {
	now := time.Now()
	s.tracker.mu.Lock()
	defer s.tracker.mu.Unlock()
	if lost := s.letters.Stats().Lost; lost != s.lostLetters { // a lost letter no longer holds back its key
		s.lostLetters = lost
		s.tracker.auditLocked(nil)
	}
	for i := range records {
		r := &records[i]
		if !s.tracker.IsTracked(r.Source) {
			continue
		}
		term := s.termOfLocked(r, now)
		if term == nil || s.knownFailureLocked(r) != nil {
			return nil, nil, false
		}
		_, at, _ := s.places.Of(&r.Coordinate)
		if term.writing != nil && !at.Before(term.end) {
			return nil, term.writing.done, false
		}
		copies = append(copies, sent{index: i, term: term, copy: term.byID[r.ID]})
	}
	for _, c := range copies {
		c.term.source.callStartedLocked()
	}
	s.sending += len(copies)
	return copies, nil, true
}

func (s *Sink) endCall(copies []sent, outcomes []sinks.Outcome) {
	s.tracker.mu.Lock()
	defer s.tracker.mu.Unlock()
	s.sending -= len(copies)
	hasAccepted := false
	var failure *Past
	for _, c := range copies {
		switch {
		case outcomes == nil || c.copy == nil:
		case outcomes[c.index].Verdict == sinks.Delivered:
			hasAccepted = true
			c.term.confirmLocked(c.copy, s)
			c.term.compactLocked()
		case !c.copy.bySink[slices.Index(c.term.source.sinks, s)].isSettled:
			failure = failureOf(outcomes[c.index], failure)
			c.copy.bySink[slices.Index(c.term.source.sinks, s)].failure = failure
		}
		c.term.source.callEndedLocked()
	}
	switch {
	case hasAccepted:
		s.accepts++
		s.failingSince = time.Time{}
	case failure != nil && s.failingSince.IsZero():
		s.failingSince = time.Now()
	}
}

// Counted implements account.Options.Counted.
func (s *Sink) Counted(shard int, o tally.Outcome) {
	// The calls report what is accepted, and Dropping what is dropped, by the ids of the records.
	movesCopies := []tally.Kind{
		tally.Passed, tally.Expired, tally.Discarded, tally.OverLimit, tally.Damaged, tally.Unreadable, tally.Uncounted,
		tally.Filtered,
	}
	hasNewLetters := o.Kind == tally.Inherited && o.Records > 0
	if !hasNewLetters && !slices.Contains(movesCopies, o.Kind) {
		return
	}
	s.tracker.mu.Lock()
	defer s.tracker.mu.Unlock()
	if hasNewLetters {
		s.hasUnknownLetters = true
		return
	}
	for _, term := range s.tracker.termsOfLocked(s) {
		if term.shard == shard {
			term.applyLocked(outcome{sink: s, kind: o.Kind, ranges: o.Ranges})
		}
	}
}

// Dropping finishes the copies whose letters an operator is about to drop.
func (s *Sink) Dropping(letters []record.Coordinate) {
	s.tracker.mu.Lock()
	defer s.tracker.mu.Unlock()
	for _, term := range s.tracker.termsOfLocked(s) {
		for i := range letters {
			if c := term.byID[letters[i].ID]; c != nil {
				term.confirmLocked(c, s)
			}
		}
		term.compactLocked()
	}
}
