package drain

import (
	"sync"
	"time"
)

// rateLimiter enforces Options.RateLimit across all workers. A batch of any size may be sent once
// the previous batch's share of time has elapsed. A token bucket would starve large batches,
// because workers with smaller ones would take the tokens first. It is safe for concurrent use.
type rateLimiter struct {
	rate float64 // records per second; 0 means unlimited
	mu   sync.Mutex
	next time.Time // guarded by mu
}

// take charges n records to the limit if they may be sent now. Otherwise it returns when to try
// again.
func (l *rateLimiter) take(now time.Time, n int) (at time.Time, ok bool) {
	if l.rate == 0 {
		return now, true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.next.After(now) {
		return l.next, false
	}
	l.next = now.Add(time.Duration(float64(n) / l.rate * float64(time.Second)))
	return now, true
}
