package send

import (
	"sync"
	"time"

	"github.com/weir-agent/weir/internal/base/stages"
)

// A loop whose timer keeps time with the stall watch is awake at every look. So it still counts as asleep for shortStep
// after a sleep of at least leastRest. One that is stuck takes longer, and one that spins has no such rest.
const (
	leastRest = 10 * time.Millisecond
	shortStep = time.Second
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
	sleptAt  time.Time
	restedAt time.Time // when the last sleep of at least leastRest ended
}

func (a *Activity) sleep(willWake bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.asleep = true
	a.willWake = willWake
	a.sleptAt = time.Now()
}

func (a *Activity) wake() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.asleep = false
	if slept := time.Since(a.sleptAt); slept >= leastRest {
		a.restedAt = a.sleptAt.Add(slept)
	}
}

// Sleeps reports whether the loop runs, and is neither in a long step nor waiting for a job. willWake is set if it
// waits for a certain time, or for a call that it has adopted.
func (a *Activity) Sleeps() (sleeps, willWake bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	isResting := a.asleep || time.Since(a.restedAt) < shortStep
	return isResting && !a.jobs.Work().Waiting, a.willWake
}
