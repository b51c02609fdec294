// Package beat times the periodic checks of a daemon so that they share one wake-up. Waking an idle process
// costs more than the checks do.
package beat

import (
	"context"
	"time"
)

// Interval is the time between two beats.
const Interval = 2 * time.Second

// After returns the first beat after t. It keeps t's monotonic reading, so setting the clock does not delay it.
func After(t time.Time) time.Time {
	sinceLast := t.Sub(t.Truncate(Interval))
	return t.Add(Interval - sinceLast)
}

// Delay returns the time until the first beat that is more than least away.
func Delay(least time.Duration) time.Duration {
	now := time.Now()
	return After(now.Add(least)).Sub(now)
}

// Next returns a channel that receives the next beat.
func Next() <-chan time.Time { return time.After(Delay(0)) }

// Sleep waits for d or until ctx is done. It reports whether ctx is still live.
func Sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
