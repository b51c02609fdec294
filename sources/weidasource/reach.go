package weidasource

import (
	"sync"
	"time"
)

// steadyLink is how long a link lasts before it counts as working. A broker refuses a subscription by closing
// the link, and acknowledges none.
const steadyLink = 2 * time.Second

// reach knows whether the queue can be consumed at any of its addresses. It is safe for concurrent use.
type reach struct {
	mu    sync.Mutex
	byURL map[string]failure // of the addresses that have failed
}

type failure struct {
	err    error
	since  time.Time
	linked time.Time // when the present link came up, or zero
}

func (f failure) over(now time.Time) bool {
	return f.err == nil || !f.linked.IsZero() && now.Sub(f.linked) >= steadyLink
}

func (r *reach) linked(url string, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f := r.byURL[url]
	f.linked = now
	r.byURL[url] = f
}

func (r *reach) failed(url string, err error, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	since := r.byURL[url].since
	if r.byURL[url].over(now) {
		since = now
	}
	r.byURL[url] = failure{err: err, since: since}
}

// CutOff returns since when and why the queue cannot be consumed at any address. The error is nil if it can.
func (s *Source) CutOff(now time.Time) (since time.Time, why error) {
	s.reach.mu.Lock()
	defer s.reach.mu.Unlock()
	for _, url := range s.set.urls() {
		f := s.reach.byURL[url]
		if f.over(now) {
			return time.Time{}, nil
		}
		if f.since.After(since) {
			since, why = f.since, f.err
		}
	}
	return since, why
}
