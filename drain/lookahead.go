package drain

import (
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/internal/lane"
	"github.com/weir-agent/weir/drain/internal/route"
	"github.com/weir-agent/weir/drain/internal/send"
	"github.com/weir-agent/weir/drain/internal/source"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// lookahead searches the log beyond a crowded window for a stream that has no record in it. It takes that stream's
// first record into the window, where it can pass the stalled ones. Streams with keys are left to the keyScanner.
type lookahead struct {
	pending *pending
	loop    *send.Loop
	log     *source.Log
	router  *route.Router

	reading bool
	at      wab.Position
	skipped []*lane.Lane // the records of only these lanes are between the window and at
	retryAt time.Time
}

// isAbsent reports whether neither the outbox nor a probe has a record of l.
func (a *lookahead) isAbsent(l *lane.Lane) bool {
	return !a.pending.outbox.hasLane(l) && l.ProbePhase() == lane.NoProbe
}

// search starts to search the next part of the log.
func (a *lookahead) search(now time.Time) {
	if a.reading || a.retryAt.After(now) {
		return
	}
	if hasSkippedWanted := slices.ContainsFunc(a.skipped, a.isAbsent); hasSkippedWanted {
		a.at = wab.Position{}
		a.skipped = nil
	}
	unread := wab.Range{From: source.Later(a.at, a.pending.tracker.Read()), To: a.log.Stats().Committed}
	if !unread.From.Before(unread.To) {
		return
	}
	a.skipped = slices.DeleteFunc(slices.Clone(a.pending.lanes.All()), a.isAbsent)
	present := map[route.Stream]bool{}
	for _, l := range a.skipped {
		present[l.Stream()] = true
	}
	acked := a.pending.tracker.Acked()
	var found source.List
	var end wab.Position
	a.reading = true
	a.loop.Background(func() (err error) {
		found, end, err = a.log.Find(unread, func(r *record.Record, at wab.Position) bool {
			of := a.router.StreamOf(r)
			return !acked.Has(at) && !present[of] && !of.Rule.Keyed()
		})
		return err
	}, func(err error) { // the batcher reports a read error when it gets there
		a.reading = false
		a.at = end
		if found.Len() > 0 {
			a.pending.admitAhead(found)
		} else if err != nil || end == unread.From {
			a.retryAt = time.Now().Add(source.RetryDelay)
		}
	})
}
