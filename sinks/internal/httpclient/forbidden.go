package httpclient

import (
	"sync"
	"time"
)

// forbiddenPause is the least time between two tokens that are replaced because of a 403. That status is usually
// about one request, but some servers also use it for a revoked token. Providers limit or bill tokens.
const forbiddenPause = 30 * time.Second

// forbidden decides whether an answer with 403 replaces the token. It is safe for concurrent use.
type forbidden struct {
	mu         sync.Mutex
	replacedAt time.Time
}

// note records a 403, and calls replace unless the pause since the last replacement is still running. A concurrent
// call returns only after replace has.
func (f *forbidden) note(now time.Time, replace func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if now.Sub(f.replacedAt) >= forbiddenPause {
		f.replacedAt = now
		replace()
	}
}
