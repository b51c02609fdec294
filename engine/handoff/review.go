package handoff

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/weir-agent/weir/engine/tracking"
	"github.com/weir-agent/weir/internal/format/uplink"
)

// This file looks after the adopted objects that stay for long, because some of their records have become letters,
// and those that the adopter is about to give back.

// move says that the unfinished records of an object go into a new object of a backlog, which may be the same.
type move struct {
	object *adoptedObject
	to     *adoptedBacklog

	name objectName // of the new object

	// These are set by the requests. body is nil unless the upload was begun.
	body     []byte
	isStored bool
	// readErr says that the old object is unavailable, and decodeErr that the answer, of readBytes, was not valid.
	readErr, decodeErr error
	readBytes          int
}

// review notes what has become of the copies, and replaces some objects. It reports whether it had any to replace.
func (a *adopter) review(ctx context.Context, g goal) (bool, error) {
	isLeaving := slices.ContainsFunc(a.backlogs, func(b *adoptedBacklog) bool { return b.phase == leaving })
	if g == keepUp && !isLeaving && time.Since(a.reviewedAt) < min(a.interval, retryPause) {
		return false, nil
	}
	a.notePasts()
	if g == keepUp {
		a.giveBackStalled()
	}
	mayShrink := time.Since(a.shrunkAt) >= shrinkPause
	moves := a.planMoves(g, mayShrink)
	n := movesInRound(moves)
	if n == len(moves) {
		a.reviewedAt = time.Now()
		if mayShrink {
			a.shrunkAt = a.reviewedAt
		}
	}
	moves = moves[:n]
	for _, m := range moves {
		m.name = m.object.name.successor(m.object.unfinished, a.token())
	}
	err := a.requests.each(len(moves), func(i int) error { return a.rewrite(ctx, moves[i]) })
	for _, m := range moves {
		err = cmp.Or(err, a.shrink(m))
	}
	return len(moves) > 0, err
}

// notePasts takes the present fate of each copy. The slots keep it when the copies are withdrawn.
func (a *adopter) notePasts() {
	a.term.Pasts(func(number tracking.Number, pasts []tracking.Past) {
		s := a.slots[number]
		if s == nil || s.past.Fate == pasts[0].Fate {
			return
		}
		s.past = pasts[0]
		if s.past.Fate == tracking.Rejected {
			s.object.backlog.noteProgress()
		}
	})
	for _, b := range a.backlogs {
		for _, o := range b.objects() {
			o.hasOpenCopies = false
		}
	}
	for _, c := range a.term.Unfinished() {
		if s := a.slots[c.Number]; s != nil && c.State == tracking.Open {
			s.object.hasOpenCopies = true
		}
	}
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
// A death or a requeue is stored at once. With mayShrink, an object with only letters left is shrunk, so that a later
// adopter does not repeat their neighbors. The backlogs with only dead letters are then merged into the first one for
// their destination, so that a fleet's dead letters do not need ever more leases. A letter that is still retried stays
// in its backlog, because later records of its order key wait for it there.
func (a *adopter) planMoves(g goal, mayShrink bool) (moves []*move) {
	keyID := a.codec.keyID()
	graveyards := map[SinkID]*adoptedBacklog{}
	for _, b := range a.backlogs {
		to := b
		if g == keepUp && mayShrink && b.hasOnlyDead() {
			sink, _ := b.name.sink()
			graveyards[sink] = cmp.Or(graveyards[sink], b)
			to = graveyards[sink]
		}
		for _, o := range b.objects() {
			if !o.isRead() || b.phase == releasing {
				continue
			}
			var isDue bool
			switch {
			case g != keepUp || b.phase == leaving:
				isDue = o.hasFinished() || o.hasOutdatedMarks()
			case b.phase == listing: // The listing may show that the object is gone.
			case mayShrink:
				hasOnlyLetters := !o.hasOpenCopies && !o.hasUnfinished(func(s *slot) bool { return !s.isInLog })
				isDue = to != b || o.hasOutdatedMarks() || hasOnlyLetters && (o.hasFinished() || o.keyID != keyID)
			default:
				isDue = o.hasOutdatedDeaths()
			}
			if isDue {
				moves = append(moves, &move{object: o, to: to})
			}
		}
	}
	return moves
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
	m.readBytes = len(body)
	records, _, err := a.codec.decode(body, o.name.records)
	if err != nil {
		m.decodeErr = err
		return nil
	}
	var rest []uplink.Record
	marks := letterMarks{}
	for i, s := range o.slots {
		if s.isFinished {
			continue
		}
		if s.past.Fate != tracking.Undecided {
			marks[len(rest)] = s.past
		}
		rest = append(rest, records[i])
	}
	m.body = a.codec.encode(rest, marks)
	_, err = a.client.put(ctx, m.to.name.path(m.name), m.body, Condition{})
	m.isStored = err == nil
	return err
}

// shrink applies the result of rewrite. The old object becomes garbage only if the new one is stored.
func (a *adopter) shrink(m *move) error {
	o := m.object
	from := o.backlog
	switch {
	case m.readErr != nil:
		return a.skipUnavailable(o, m.readErr)
	case m.decodeErr != nil:
		return a.skipUndecodable(o, m.readBytes, m.decodeErr)
	case m.isStored:
		from.discard(o.name)
		o.replaceBy(m.name, m.body)
		if m.to != from {
			from.remove(func(other *adoptedObject) bool { return other == o })
			o.backlog = m.to
			m.to.taken = append(m.to.taken, o)
			m.to.recount()
		}
	case m.body != nil: // The upload may have taken effect, and the old object still has all its records.
		m.to.discard(m.name)
	}
	return nil
}
