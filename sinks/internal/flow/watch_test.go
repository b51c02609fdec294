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

func TestOnlyARequestThatKeepsSendingIsASlowUpload(t *testing.T) {
	for moving, want := range map[time.Duration]bool{time.Second: false, 2 * time.Second: false, time.Minute: true} {
		synctest.Test(t, func(t *testing.T) {
			started, expired := time.Now(), make(chan struct{})
			w := NewWatch(func() {}, 30*time.Second, func() (moved, sent bool) {
				moved = time.Since(started) <= moving
				return moved, !moved
			}, func() { close(expired) })
			got := false
			w.OnSlowUpload(func() { got = true })
			w.Start(started)
			<-expired
			if got != want {
				t.Errorf("a request that sends for %v is a slow upload: %t", moving, got)
			}
		})
	}
}
