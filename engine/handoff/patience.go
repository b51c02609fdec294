package handoff

import (
	"context"
	"time"
)

// This file says how a stop spends its limited time on requests.

const (
	// lastRequestsTime is how long a stop waits for the requests that are in flight, before it cancels them. It
	// cancels no upload.
	lastRequestsTime = time.Second
	// cleanupTime is how long a stop keeps repeating failed requests that would only prevent duplicates.
	cleanupTime = 2 * time.Second
	// stopRetryPause follows a failed request during a stop.
	stopRetryPause = 100 * time.Millisecond
)

// attempt calls step with a part of the time that is left, so that a request which hangs does not use it all. An upload
// goes on after that, beside the request of the next attempt.
func attempt(ctx context.Context, step func(context.Context) error) error {
	deadline, hasDeadline := ctx.Deadline()
	if !hasDeadline {
		return step(ctx)
	}
	limited, cancel := context.WithTimeout(ctx, max(time.Until(deadline)/2, lastRequestsTime))
	defer cancel()
	return step(limited)
}

// patience limits for how long a stop repeats requests that only prevent duplicates.
type patience struct{ firstFailure time.Time }

// hasRunOut is called after each failure.
func (p *patience) hasRunOut() bool {
	if p.firstFailure.IsZero() {
		p.firstFailure = time.Now()
	}
	return time.Since(p.firstFailure) >= cleanupTime
}

// persist repeats step until it succeeds, or until ctx or the patience ends.
func (e env) persist(ctx context.Context, p *patience, step func(context.Context) error) error {
	for {
		err := attempt(ctx, step)
		if err == nil || p.hasRunOut() || !e.sleep(ctx, stopRetryPause) {
			return err
		}
	}
}
