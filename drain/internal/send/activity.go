package send

import (
	"sync"

	"github.com/weir-agent/weir/internal/stages"
)

// Activity shows other goroutines what a worker is doing, even if its loop is stuck. It is safe for concurrent use.
type Activity struct {
	// Calls counts the calls to the sink until they return, whether or not the loop takes their results.
	Calls stages.Counter
	// Reads has a step for each part of a long read.
	Reads stages.Counter
	jobs  stages.Counter

	mu       sync.Mutex
	asleep   bool
	willWake bool
}

func (a *Activity) sleep(willWake bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.asleep = true
	a.willWake = willWake
}

func (a *Activity) wake() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.asleep = false
}

// Sleeps reports whether the loop runs, and is neither in a step nor waiting for a job. willWake is set if it waits
// for a certain time, or for a call that it has adopted.
func (a *Activity) Sleeps() (sleeps, willWake bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.asleep && !a.jobs.Work().Waiting, a.willWake
}
