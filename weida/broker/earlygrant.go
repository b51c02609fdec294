package broker

import "time"

// A consumer with a credit of 1 reports on a delivery and then grants the next. The two travel on different streams,
// so the grant can arrive first, and the next message would pass one that is being returned. The grant therefore
// waits for the report. If none comes within reportGrace, the consumer wants several messages at a time.
const reportGrace = 500 * time.Millisecond

// grantLocked applies a consumer's grant.
func (s *queueServer) grantLocked(key Key, limit uint64) {
	if sub := s.q.awaitReport(key, limit); sub != nil {
		delivery := sub.awaited
		time.AfterFunc(reportGrace, func() {
			s.update(func(q *Queue) { q.stopAwaiting(sub, delivery) })
		})
	}
	s.q.Grant(key, limit)
}

// awaitReport holds a subscription and returns it, if a grant of limit is ahead of its report.
func (q *Queue) awaitReport(key Key, limit uint64) *subscription {
	i, exists := q.find(key)
	if !exists {
		return nil
	}
	s := q.subs[i]
	if s.prefetches || limit <= s.limit || len(s.unsettled) != 1 {
		return nil
	}
	s.awaited = s.unsettled[0].number
	return s
}

func (s *subscription) awaitsReport() bool {
	return !s.prefetches && len(s.unsettled) == 1 && s.unsettled[0].number == s.awaited
}

// stopAwaiting ends the grace for the report on a delivery.
func (q *Queue) stopAwaiting(s *subscription, delivery uint64) {
	if s.awaited == delivery && s.awaitsReport() {
		s.prefetches = true
		q.scan()
	}
}
