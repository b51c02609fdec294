package runner

import (
	"context"
	"time"

	"github.com/weir-agent/weir/wab/record"
)

// A pause replaces the parking of a record if the concurrency is 1. Such a queue keeps its order while no record
// fails, and a program that exits without Close has no failing record. So no call starts for a while, to see whether
// the process also ends without the record:
//
//	during the pause            the last death
//	the process ends            does not count, as after any death while no call is running
//	the queue is closed         counts, and the next run continues the pause
//	neither                     counts, and the record is called
//
// No pause proves that the record is to blame, so only Options.MayPassSuspects lets parking follow the first one.
type pause struct {
	until time.Time
}

// mayPark reports whether later records may pass a suspect during its delay. Otherwise the delay is a pause.
func (r *Runner) mayPark(n note) bool {
	return r.options.Concurrency > 1 || r.options.MayPassSuspects && n.deaths > parkAfter
}

func (r *Runner) beginPause(id record.ID, n note) {
	if n.notBefore.After(r.pause.until) {
		r.pause.until = n.notBefore
	}
	r.options.Log.Error("the process keeps ending during the call for a record, so delivery is paused",
		"id", id.String(), "times", n.deaths, "until", n.notBefore.Round(time.Second),
		"remedy", suspectRemedy+"; or set Options.Timeout, so that later records may pass it")
}

// awaitPause reports whether calls may start. The attempt waits, because other keys could pass a deferred record.
func (r *Runner) awaitPause(ctx context.Context) bool {
	if left := time.Until(r.pause.until); left > 0 {
		select {
		case <-time.After(left):
		case <-ctx.Done():
			return false
		case <-r.stopping:
			return false
		}
	}
	return true
}
