package broker

import (
	"context"
	"time"
)

// standing is what a queue with a Config.SettleTimeout thinks of a subscription. Any report makes it
// working again.
//
//	standing   gets            after SettleTimeout without a report
//	working    its credit      suspended; the oldest delivery has failed, and the others are excused
//	suspended  nothing         probed
//	probed     one at a time   suspended; the delivery is excused
//
// The link stays open. A client would only redial, and prefetch more for the same hung program.
type standing uint8

const (
	working standing = iota
	suspended
	probed
)

// progress times the oldest delivery of a subscription. The time starts when it becomes the oldest, so
// waiting behind other deliveries does not count.
type progress struct {
	standing standing
	oldest   uint64    // its entry.number, or 0 if there is none
	since    time.Time // when oldest or standing last changed
	reported bool      // the consumer has ended another delivery since then
}

// window returns the number of unsettled deliveries that s may have.
func (q *Queue) window(s *subscription) int {
	switch s.standing {
	case suspended:
		return 0
	case probed:
		return 1
	}
	if s.batches {
		return q.hubWindow
	}
	return q.config.MaxUnsettled
}

// heard records that a subscription has settled or returned a delivery, even one that was taken back.
func (q *Queue) heard(key Key) {
	i, exists := q.find(key)
	if !exists {
		return
	}
	s := q.subs[i]
	s.reports++
	s.reported = true
	if s.standing != working {
		s.progress = progress{}
		q.scan()
	}
}

// oldestOut returns the earliest of the deliveries that s has not ended, or nil.
func (s *subscription) oldestOut() (oldest *entry) {
	for _, e := range s.unsettled {
		if e.state == out && (oldest == nil || e.number < oldest.number) {
			oldest = e
		}
	}
	return oldest
}

// overdue updates the progress of s, and returns its oldest delivery if that has run out of time.
func (q *Queue) overdue(s *subscription) *entry {
	now := q.clock()
	expired := now.Sub(s.since) >= q.config.SettleTimeout
	oldest := s.oldestOut()
	switch {
	case s.standing == suspended:
		if expired {
			s.progress = progress{standing: probed}
		}
	case oldest == nil:
	case oldest.number != s.oldest:
		s.progress = progress{standing: s.standing, oldest: oldest.number, since: now}
	case expired:
		return oldest
	}
	return nil
}

// watchTimeouts takes overdue deliveries back until ctx is canceled.
func (s *queueServer) watchTimeouts(ctx context.Context, timeout time.Duration) {
	tick := time.NewTicker(min(max(timeout/8, time.Millisecond), time.Second))
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		s.update(func(q *Queue) {
			for _, sub := range q.subs {
				if e := q.overdue(sub); e != nil {
					s.takeBackLocked(sub, e)
				}
			}
			q.scan()
		})
	}
}

// takeBackLocked ends the overdue delivery of e, and all others to sub if that has reported nothing.
func (s *queueServer) takeBackLocked(sub *subscription, e *entry) {
	c := s.byID[sub.key.Consumer]
	s.log.Warn("a consumer has not settled a message in time", "peer", c.link.Peer().String(),
		"seq", uint64(e.seq), "setting", "queue.settle_timeout")
	if sub.standing == working {
		s.q.requeue(e)
		s.totals.Requeued++
	}
	if sub.reported {
		return
	}
	sub.progress = progress{standing: suspended, since: s.q.clock()}
	match := func(k Key) bool { return k == sub.key }
	s.returnUnsentLocked(c, match)
	s.totals.Requeued += s.q.excuse(match, 0)
}
