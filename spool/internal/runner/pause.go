package runner

import (
	"context"
	"sync"
	"time"

	"github.com/weir-agent/weir/wab/record"
)

// A pause replaces the parking of a record if the concurrency is 1. Such a queue keeps its order while no record
// fails, and a program that exits without Close has no failing record. So no call starts for a while, to see whether
// the process also ends without the record:
//
//	during the pause            the last death
//	the process ends            does not count, because the journal still has the count before it
//	the queue is closed         counts, and the next run continues the pause
//	neither                     counts, and the record is called
//
// No pause proves that the record is to blame, so only Options.MayPassSuspects lets parking follow the first one.
type pause struct {
	id       record.ID
	note     note // for the journal, once the process has survived
	survived sync.Once
}

func (r *Runner) needsPause(n note) bool {
	mayPark := r.options.MayPassSuspects && n.deaths > parkAfter
	isDelayed := n.notBefore.After(time.Now())
	return r.options.Concurrency == 1 && isDelayed && !mayPark
}

func (r *Runner) beginPause(id record.ID, n note) {
	r.pause = &pause{id: id, note: n}
	r.journal.put(id, note{state: suspect, deaths: n.deaths - 1})
	r.options.Log.Error("the process keeps ending during the call for a record, so delivery is paused",
		"id", id.String(), "times", n.deaths, "until", n.notBefore.Round(time.Second),
		"remedy", suspectRemedy+"; or set Options.Timeout, so that later records may pass it")
}

// awaitPause reports whether calls may start. The attempt waits, because other keys could pass a deferred record.
func (r *Runner) awaitPause(ctx context.Context) bool {
	if r.pause == nil {
		return true
	}
	if left := time.Until(r.pause.note.notBefore); left > 0 {
		select {
		case <-time.After(left):
		case <-ctx.Done():
			return false
		case <-r.stopping:
			return false
		}
	}
	r.survivePause()
	return true
}

func (r *Runner) survivePause() {
	if r.pause == nil {
		return
	}
	r.pause.survived.Do(func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.journal.put(r.pause.id, r.pause.note)
	})
}
