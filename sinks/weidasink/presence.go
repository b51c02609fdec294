package weidasink

import (
	"math/rand/v2"
	"time"
)

// An edge without records dials with exponential backoff and jitter, between these limits.
const (
	firstIdleDial = time.Second
	lastIdleDial  = 30 * time.Second
)

// connectInBackground dials until the sink has a link, even if it has nothing to send. A hub then knows the edge,
// or that it refuses the edge, before the first record.
func (s *Sink) connectInBackground() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || s.connecting.Swap(true) {
		return
	}
	s.background.Go(func() {
		defer s.connecting.Store(false)
		for limit := firstIdleDial; s.requester.PeerCount() == 0; limit = min(2*limit, lastIdleDial) {
			_ = s.connect(s.open) // Deliver reports the error once a record depends on it
			select {
			case <-time.After(limit/2 + rand.N(limit/2)):
			case <-s.open.Done():
				return
			}
		}
	})
}
