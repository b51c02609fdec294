package chaos

import (
	"bytes"
	"slices"
	"sync"
	"time"
)

// failureLine is what a broker logs when a queue's disk or log is full.
const failureLine = "the store is failing"

// logLag is how far apart the broker's and a consumer's log may see the same moment.
const logLag = time.Second

// storeFailures reads the log of one broker process after another, and knows when they may have been unable
// to store an attempt. A process does not log every failure, so that is from its first one to its end. It is
// safe for concurrent use.
type storeFailures struct {
	mu      sync.Mutex
	since   time.Time // the first failure of the current process, or zero
	periods []period
}

type period struct{ from, to time.Time }

func (f *storeFailures) Write(lines []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.since.IsZero() && bytes.Contains(lines, []byte(failureLine)) {
		f.since = time.Now()
	}
	return len(lines), nil
}

// ended notes that the current process has exited.
func (f *storeFailures) ended() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.since.IsZero() {
		f.periods = append(f.periods, period{f.since.Add(-logLag), time.Now().Add(logLag)})
	}
	f.since = time.Time{}
}

// cover reports whether a process that has ended may have been unable to store an attempt at that time.
func (f *storeFailures) cover(at time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.ContainsFunc(f.periods, func(p period) bool { return at.After(p.from) && at.Before(p.to) })
}
