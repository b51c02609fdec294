package tracking

import (
	"fmt"
	"slices"
	"time"

	"github.com/weir-agent/weir/engine/account"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// This file has the transitions of the table in the package's comment.

// outcome is what the account of a sink has counted.
type outcome struct {
	sink   *Sink
	kind   tally.Kind
	ranges tally.Ranges
}

// has reports whether a record of the source was appended in this term. Its position alone does not say so, because the
// log learns only later how many records an earlier run has left in a segment.
func (t *Term) has(r *record.Record, places *account.Places) bool {
	shard, at, _ := places.Of(&r.Coordinate)
	isOfThisRun := places.Run() == t.source.run
	return isOfThisRun && shard == t.shard && !at.Before(t.start)
}

// endIfExpiredLocked ends the whole term, so that no later copy is sent after one that was withdrawn.
func (t *Term) endIfExpiredLocked(now time.Time) {
	if !t.until.IsZero() && now.After(t.until) {
		t.endLocked(ErrExpired)
	}
}

// advanceLocked moves a copy forward at one sink.
func (t *Term) advanceLocked(c *tracked, sink *Sink, to State) {
	i := slices.Index(t.source.sinks, sink)
	if c.isWithdrawn || c.bySink[i].state >= to {
		return
	}
	before := c.state()
	t.countLocked(c, -1)
	c.bySink[i].state = to
	c.bySink[i].isSettled = false
	t.countLocked(c, 1)
	after := c.state()
	if after == before {
		return
	}
	if after == finished {
		t.finished = append(t.finished, c.number)
		delete(t.byID, c.id)
	}
	signal(t.source.changed)
}

// confirmLocked finishes a copy that a sink has accepted, or whose letter an operator has dropped.
func (t *Term) confirmLocked(c *tracked, sink *Sink) {
	c.bySink[slices.Index(t.source.sinks, sink)].isConfirmed = true
	t.advanceLocked(c, sink, finished)
}

// applyLocked applies an outcome to the copies in its ranges.
func (t *Term) applyLocked(o outcome) {
	if t.writing != nil {
		t.writing.outcomes = append(t.writing.outcomes, outcome{o.sink, o.kind, slices.Clone(o.ranges)})
	}
	if t.err != nil {
		return
	}
	isOnPurpose := o.kind == tally.Expired || o.kind == tally.Discarded || o.kind == tally.OverLimit
	for _, c := range t.unfinishedInLocked(o.sink, o.ranges) {
		switch {
		case o.kind == tally.Passed:
			t.advanceLocked(c, o.sink, Held)
		case o.kind == tally.Filtered, isOnPurpose && t.source.opts.FinishesGivenUp:
			t.advanceLocked(c, o.sink, finished)
		case isOnPurpose:
			t.endLocked(fmt.Errorf("%w: its sink has given up the backlog", ErrCopyLost))
			return
		default:
			t.endLocked(fmt.Errorf("%w: its part of the log is damaged or unreadable", ErrCopyLost))
			return
		}
	}
	t.compactLocked()
}

// unfinishedInLocked returns the copies in some ranges that a sink has not finished.
func (t *Term) unfinishedInLocked(sink *Sink, ranges tally.Ranges) (found []*tracked) {
	of := slices.Index(t.source.sinks, sink)
	for _, r := range ranges {
		first, _ := slices.BinarySearchFunc(t.inOrder, r.From, func(c *tracked, from wab.Position) int {
			if c.at.Before(from) {
				return -1
			}
			return 1
		})
		for _, c := range t.inOrder[first:] {
			if !c.at.Before(r.To) {
				break
			}
			if !c.isWithdrawn && c.bySink[of].state != finished {
				found = append(found, c)
			}
		}
	}
	return found
}

// auditLocked ends the term if a copy is not where its state says. Each event is reported before the cursor or the DLQ
// shows it, so a copy that is merely on its way is not taken for lost.
func (t *Term) auditLocked(finishedBySink map[*Sink]tally.Ranges) {
	for i, sink := range t.source.sinks {
		passed := finishedBySink[sink]
		for _, c := range t.inOrder {
			wasSkipped := c.bySink[i].state == Open && passed.Has(c.at)
			hasLostLetter := c.bySink[i].state == Held && !sink.letters.Has(c.id)
			if !c.isWithdrawn && (wasSkipped || hasLostLetter) {
				t.endLocked(fmt.Errorf("%w: it is in neither the log nor the dead-letter queue", ErrCopyLost))
				return
			}
		}
	}
}
