package broker

import (
	"context"
	"errors"
	"time"

	"github.com/weir-agent/weir/weida"
)

// retryInterval is the delay before a refused dead letter is retried.
const retryInterval = time.Second

// sendDeadLetters moves dead letters to the dead-letter queue, one at a time, until ctx is
// canceled. A refused one stays in this queue, even across a crash. One that does not fit moves to
// the back of the line.
func (s *queueServer) sendDeadLetters(ctx context.Context) {
	tooLarge, refused := 0, false // since the last success
	var bodies bodyReader
	for {
		s.mu.Lock()
		var d Delivery
		backlog := len(s.dead)
		if backlog > 0 {
			d = s.dead[0]
		}
		s.mu.Unlock()
		if backlog == 0 {
			bodies = nil
			select {
			case <-s.deadWake:
				continue
			case <-ctx.Done():
				return
			}
		}
		m, err := bodies.whole(ctx, s, d)
		if errors.Is(err, errNotStored) {
			s.update(func(*Queue) {
				s.dead = s.dead[1:]
				s.discardLocked(d)
			})
			continue
		}
		if err == nil {
			err = s.takeDeadLetter(ctx, m)
		}
		if err == nil {
			s.log.Warn("message dead-lettered", "to", s.deadLetterPath, "seq", uint64(d.Seq), "attempts", d.Attempt)
			s.update(func(q *Queue) {
				s.dead[0], s.dead = Delivery{}, s.dead[1:]
				s.totals.DeadLettered++
				q.Settle(d.Seq)
				s.relayLocked(d.Seq, false, 0)
			})
			tooLarge, refused = 0, false
			continue
		}
		if !refused && ctx.Err() == nil {
			refused = true
			s.log.Warn("the dead-letter queue did not accept a message; retrying", "to", s.deadLetterPath, "error", err)
		}
		if errors.Is(err, ErrFull) || errors.Is(err, weida.ErrRejected) { // the latter from another node
			s.mu.Lock()
			s.dead = append(s.dead[1:], d)
			s.mu.Unlock()
			if tooLarge++; tooLarge < backlog {
				continue
			}
		}
		tooLarge = 0
		select {
		case <-time.After(retryInterval):
		case <-ctx.Done():
			return
		}
	}
}

// admitDeadLetter admits a dead letter from another queue and returns nil once it is stored.
func (s *queueServer) admitDeadLetter(ctx context.Context, m *Message) error {
	var a *admission
	s.update(func(*Queue) { a, _ = s.admitDeadLetterLocked(m) })
	return a.wait(ctx)
}

// admitDeadLetterLocked begins the admission of a message from another queue, and reports whether it got
// as far as the store.
func (s *queueServer) admitDeadLetterLocked(m *Message) (*admission, bool) {
	a := newAdmission(m, nil)
	if s.q.Free()-s.reading < m.charge() {
		s.awaitStoreLocked(a, 0, ErrFull)
		return a, false
	}
	seq, duplicate, err := s.q.AdmitDead(m)
	a.duplicate = duplicate
	s.awaitStoreLocked(a, seq, err)
	return a, err == nil
}
