package handoff

import (
	"context"
	"slices"
	"time"

	"github.com/weir-agent/weir/engine/tracking"
	"github.com/weir-agent/weir/internal/format/uplink"
)

// This file looks after the adopted objects that stay for long, because some of their records have become letters.

// move says that the unfinished records of an object go into a new object of a backlog, which may be the same.
type move struct {
	object *adoptedObject
	to     *adoptedBacklog

	// These are set by the requests. name is that of the new object, once its upload was begun.
	name     objectName
	body     []byte
	isStored bool
	readErr  error
}

// review shrinks and moves some objects, and reports whether it had any to do.
func (a *adopter) review(ctx context.Context, g goal) (bool, error) {
	if g == keepUp && time.Since(a.reviewedAt) < shrinkPause {
		return false, nil
	}
	moves := a.planMoves(g)
	n := movesInRound(moves)
	if n == len(moves) {
		a.reviewedAt = time.Now()
	}
	moves = moves[:n]
	err := a.requests.each(len(moves), func(i int) error { return a.rewrite(ctx, moves[i]) })
	for _, m := range moves {
		a.shrink(m)
	}
	return len(moves) > 0, err
}

// movesInRound returns how many of the first moves may run in parallel. Each has its object in memory.
func movesInRound(moves []*move) int {
	bytes := int64(0)
	records := 0
	for i, m := range moves {
		if i == parallelRequests || bytes >= roundBytes || records >= 2*objectRecords {
			return i
		}
		bytes += m.object.bytes
		records += m.object.name.records
	}
	return len(moves)
}

// planMoves finds the objects to replace.
//
// An object with only letters left is shrunk, so that a later adopter does not repeat their neighbors. The backlogs
// with only dead letters are merged into the first of them, so that a fleet's dead letters do not need ever more
// leases. A letter that is still retried stays in its backlog, because later records of its order key wait for it
// there.
func (a *adopter) planMoves(g goal) (moves []*move) {
	worst := a.worstStates()
	keyID := a.codec.keyID()
	var graveyard *adoptedBacklog
	for _, b := range a.backlogs {
		isAlive := func(o *adoptedObject) bool { return worst[o] != tracking.Dead }
		hasOnlyDead := !b.isReading() && len(b.taken) > 0 && !slices.ContainsFunc(b.taken, isAlive)
		if hasOnlyDead && graveyard == nil {
			graveyard = b
		}
		for _, o := range b.objects() {
			hasOnlyLetters := o.payloads == nil && worst[o] != tracking.Open
			isOutdated := o.hasFinished() || o.keyID != keyID
			switch {
			case hasOnlyDead && b != graveyard && g == keepUp:
				moves = append(moves, &move{object: o, to: graveyard})
			case g != keepUp && o.hasFinished(), hasOnlyLetters && isOutdated:
				moves = append(moves, &move{object: o, to: b})
			}
		}
	}
	return moves
}

// worstStates returns the state of each object's copy that is least final. An object without copies counts as open.
func (a *adopter) worstStates() map[*adoptedObject]tracking.State {
	worst := map[*adoptedObject]tracking.State{}
	for _, c := range a.term.Unfinished() {
		s := a.slots[c.Number]
		if s == nil {
			continue
		}
		if state, found := worst[s.object]; !found || c.State < state {
			worst[s.object] = c.State
		}
	}
	return worst
}

// rewrite stores the unfinished records of an object under a new name. It changes only m, so it can run in parallel.
func (a *adopter) rewrite(ctx context.Context, m *move) error {
	o := m.object
	body, err := a.get(ctx, o)
	if isUnavailable(err) {
		m.readErr = err
		return nil
	}
	if err != nil {
		return err
	}
	records, err := a.codec.decode(body, o.name.records)
	if err != nil {
		m.readErr = err
		return nil
	}
	var rest []uplink.Record
	for i, s := range o.slots {
		if !s.isFinished {
			rest = append(rest, records[i])
		}
	}
	m.name = o.name.successor(len(rest))
	m.body = a.codec.encode(rest)
	_, err = a.client.put(ctx, m.to.name.path(m.name), m.body, Condition{})
	m.isStored = err == nil
	return err
}

// shrink applies the result of rewrite. The old object becomes garbage only if the new one is stored.
func (a *adopter) shrink(m *move) {
	o := m.object
	from := o.backlog
	switch {
	case isUnavailable(m.readErr):
		_ = a.skipUnavailable(o, m.readErr) // It handles these errors.
	case m.readErr != nil:
		a.refuse(o, m.readErr)
	case m.isStored:
		from.discard(o.name)
		o.replaceBy(m.name, m.body)
		if m.to != from {
			from.remove(func(other *adoptedObject) bool { return other == o })
			o.backlog = m.to
			m.to.taken = append(m.to.taken, o)
		}
	case m.body != nil: // The upload may have taken effect, and the old object still has all its records.
		m.to.discard(m.name)
	}
}
