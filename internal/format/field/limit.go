package field

import (
	"maps"
	"sync"
	"time"
)

const (
	// Overflow stands for the fields of a name that a Limit does not admit.
	Overflow = "overflow"
	// A name is forgotten once it has not been used for idleAfter, as when its pod is gone.
	idleAfter  = time.Hour
	sweepEvery = time.Minute
)

// Limit bounds the distinct names that records make at a server, such as streams. It is safe for concurrent use.
type Limit struct {
	reader *Reader
	most   int

	mu    sync.Mutex
	used  map[string]time.Time
	swept time.Time
}

// NewLimit returns a limit whose refusals count as fallbacks of r.
func (r *Reader) NewLimit(most int) *Limit {
	return &Limit{reader: r, most: most, used: map[string]time.Time{}}
}

// Admit reports whether name may be used, and notes that it was.
func (l *Limit) Admit(name string, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Sub(l.swept) >= sweepEvery {
		l.swept = now
		maps.DeleteFunc(l.used, func(_ string, last time.Time) bool { return now.Sub(last) > idleAfter })
	}
	_, known := l.used[name]
	if !known && len(l.used) >= l.most {
		l.reader.fallbacks.Add(1)
		return false
	}
	l.used[name] = now
	return true
}
