package order

import "time"

// A one-way message with an incomplete body blocks the later messages of its link for bodyTicks ticks, which is a
// second.
const (
	bodyTick  = 100 * time.Millisecond
	bodyTicks = 10
)

// AwaitBody waits until isRead is closed. It returns false if the body has stalled, so that later messages may pass it.
//
// It counts ticks instead of reading the clock. If this process is paused, as by a CPU quota or the migration of its
// machine, the body may long have arrived. A ticker drops the ticks that it misses, so such a pause counts only once.
func AwaitBody(isRead <-chan struct{}) bool {
	ticker := time.NewTicker(bodyTick)
	defer ticker.Stop()
	return awaitBody(isRead, ticker.C)
}

func awaitBody(isRead <-chan struct{}, ticks <-chan time.Time) bool {
	for range bodyTicks {
		select {
		case <-isRead:
			return true
		case <-ticks:
		}
	}
	return false
}
