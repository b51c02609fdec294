package flow

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestWatchCountsOnlyTheTimeWithoutProgress(t *testing.T) {
	const limit = 30 * time.Second
	for _, tc := range []struct {
		name   string
		moving time.Duration
		sent   bool // once nothing moves
		want   time.Duration
	}{
		{"no answer to a quick upload", 0, true, limit},
		{"an upload that stalls", 5 * time.Minute, false, 5*time.Minute + limit},
		{"no answer to a slow upload", 5 * time.Minute, true, 10*time.Minute + limit},
		{"no answer to a very slow upload", time.Hour, true, time.Hour + maxAllowance + limit},
	} {
		synctest.Test(t, func(t *testing.T) {
			started, expired := time.Now(), make(chan time.Duration, 1)
			moved := started
			w := NewWatch(func() { moved = time.Now() }, limit, func() (bool, bool) {
				moving := time.Since(started) <= tc.moving
				return moving, tc.sent && !moving
			}, func() { expired <- time.Since(started) })
			w.Start(time.Now())
			if got := <-expired; got != tc.want || w.Stop() {
				t.Errorf("%s: expired after %v, want %v", tc.name, got, tc.want)
			}
			if silent := time.Since(moved); silent != limit {
				t.Errorf("%s: the drain saw no progress for %v, want %v", tc.name, silent, limit)
			}
		})
	}
}
