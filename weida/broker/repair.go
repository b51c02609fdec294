package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
)

// How many messages leave a queue at a time. A crash can leave one group of a move in both queues.
const (
	moveGroup  = 256
	purgeGroup = 8192
)

var errStopped = errors.New("the queue has stopped, or has moved to another node: try again")

// Purge deletes the messages that wait in the queue at path, and returns their number once that is stored.
// It leaves those that a consumer has, dead letters on their way out, and messages that arrive meanwhile.
func (b *Broker) Purge(ctx context.Context, path string) (int, error) {
	s := b.byPath[path]
	if s == nil {
		return 0, fmt.Errorf("there is no queue %q", path)
	}
	n, err := s.takeOut(ctx, math.MaxInt, purgeGroup, func(all []*Message) (int, error) { return len(all), nil })
	s.log.Warn("purged", "messages", n)
	return n, err
}

// Move moves up to limit of the messages that Purge would delete to the end of another queue, oldest
// first, and returns their number. They keep their ids and topics, and their attempts start again. A
// message leaves only once the other queue has stored it.
func (b *Broker) Move(ctx context.Context, from, to string, limit int) (int, error) {
	source, target := b.byPath[from], b.byPath[to]
	switch {
	case source == nil:
		return 0, fmt.Errorf("there is no queue %q", from)
	case source == target:
		return 0, fmt.Errorf("the messages are in %q already: name another queue", to)
	case target == nil && b.moveElsewhere == nil:
		return 0, fmt.Errorf("there is no queue %q", to)
	}
	n, err := source.takeOut(ctx, limit, moveGroup, func(all []*Message) (int, error) {
		if target == nil {
			return b.moveElsewhere(ctx, to, all)
		}
		return target.admitMoved(all)
	})
	source.log.Info("moved", "to", to, "messages", n)
	return n, err
}

// takeOut passes up to limit waiting messages to take, in groups. take returns how many of the first it
// has dealt with, and these are removed.
func (s *queueServer) takeOut(ctx context.Context, limit, group int, take func([]*Message) (int, error)) (int, error) {
	s.mu.Lock()
	newest := s.newestLocked(0)
	s.mu.Unlock()
	total := 0
	for after := Seq(0); total < limit; {
		found, err := s.peek(after, min(group, limit-total), defaultCacheBytes)
		found = slices.DeleteFunc(found, func(p Peeked) bool { return p.Seq > newest })
		err = cmp.Or(err, ctx.Err())
		if err != nil || len(found) == 0 {
			return total, err
		}
		after = found[len(found)-1].Seq
		var claimed []*entry
		var messages []*Message
		s.update(func(q *Queue) { claimed, messages = q.claim(found) })
		n, takeErr := take(messages)
		s.update(func(q *Queue) {
			for _, e := range claimed[:n] {
				s.relayLocked(e.seq, false, 0)
			}
			q.endClaim(claimed, n)
		})
		if err := s.awaitRemovals(); err != nil {
			return total, err
		}
		total += n
		if takeErr != nil {
			return total, takeErr
		}
	}
	return total, nil
}

// claim keeps those of found that still wait from consumers, and returns them with their whole messages.
func (q *Queue) claim(found []Peeked) (claimed []*entry, messages []*Message) {
	if q.backlog != nil {
		q.dropGone()
		defer q.sortFrom(len(q.all))
	}
	settling := q.settling()
	for _, p := range found {
		e := q.bySeq.Get(p.Seq)
		_, settled := settling[p.Seq]
		switch {
		case e != nil && e.state.waits():
		case e == nil && q.backlog != nil && !settled && q.backlog.Has(p.Seq):
			e = q.warm(Stored{Seq: p.Seq, Message: p.Message, Attempts: p.Attempts})
		default:
			continue
		}
		q.setState(e, moving)
		claimed = append(claimed, e)
		messages = append(messages, p.Message)
	}
	return claimed, messages
}

// endClaim removes the first n of the claimed messages, and puts the others back.
func (q *Queue) endClaim(claimed []*entry, n int) {
	for i, e := range claimed {
		switch {
		case e.state != moving: // a late report has settled it
		case i < n:
			q.ops = append(q.ops, Op{Kind: OpSettle, Seq: e.seq, Charge: e.message.charge(), Confirmed: true})
			q.remove(e)
		default:
			q.putBack(e)
		}
	}
	q.scan()
}

// awaitRemovals returns nil once the store has the removals of endClaim.
func (s *queueServer) awaitRemovals() error {
	removal := func(op Op) bool { return op.Confirmed }
	for {
		s.mu.Lock()
		storing := slices.ContainsFunc(s.q.ops, removal) || slices.ContainsFunc(s.q.inFlight, removal)
		failed := slices.ContainsFunc(s.q.retryOps, removal)
		cause := cmp.Or(s.storeErr, errStopped)
		stepped := s.stepped.Next()
		s.mu.Unlock()
		if !storing && failed {
			return fmt.Errorf("store the removal: %w", cause)
		}
		if !storing {
			return nil
		}
		select {
		case <-stepped:
		case <-s.serveCtx.Done():
			return errStopped
		}
	}
}

// admitMoved admits messages from another queue in order, and returns how many of the first are stored. It
// cannot be canceled, since that would leave them in both queues.
func (s *queueServer) admitMoved(all []*Message) (int, error) {
	var admissions []*admission
	s.update(func(*Queue) {
		for _, m := range all {
			a, admitted := s.admitDeadLetterLocked(m)
			admissions = append(admissions, a)
			if !admitted {
				return
			}
		}
	})
	for i, a := range admissions {
		if err := <-a.outcome; err != nil { // storeLoop completes every admission
			return i, fmt.Errorf("%s: %w", s.path, err)
		}
	}
	return len(admissions), nil
}
