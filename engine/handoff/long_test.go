package handoff

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/testtier"
)

// This file has the backlogs that are longer than one listing, as after a long outage.

// outlastAListing leaves a pod whose backlog has more pages than a listing may have.
func (w *world) outlastAListing() *pod {
	w.bucket.pageEntries = 1
	w.bucket.latency = time.Millisecond
	w.setOutage(true)
	p := w.start()
	for len(w.objectsWithRecords()) < maxListedPages+50 {
		p.push(4)
		time.Sleep(simInterval)
	}
	time.Sleep(copyTime)
	return p
}

func TestARestartContinuesABacklogThatIsLongerThanAListing(t *testing.T) {
	testtier.Extended(t)
	simulate(t, 1, func(w *world) {
		p := w.outlastAListing()
		p.stop()
		before := slices.Sorted(maps.Keys(w.objectsWithRecords()))

		p = w.restart(p.volume)
		time.Sleep(2 * lateWriteTime)
		if after := slices.Sorted(maps.Keys(w.objectsWithRecords())); !slices.Equal(after, before) {
			t.Errorf("the restart replaced the %d objects with %d", len(before), len(after))
		}
		if log := p.log.String(); strings.Contains(log, "will be delivered from there") {
			t.Errorf("the owner took its objects for strays:\n%s", log)
		}
		w.setOutage(false)
		w.settle(10 * time.Minute)
		w.wantDuplicates(0)
	})
}

func TestABacklogThatIsLongerThanAListingIsAdoptedInOrder(t *testing.T) {
	testtier.Extended(t)
	simulate(t, 1, func(w *world) {
		w.outlastAListing().stop()
		w.setOutage(false)
		w.start()
		w.settle(10 * time.Minute)
		w.wantDuplicates(0)
	})
}

func TestAnOwnListingThatRepeatsItselfEnds(t *testing.T) {
	simulate(t, 1, func(w *world) {
		volume := w.orphan(10, 10)
		w.setOutage(true)
		w.locked(func() {
			w.bucket.pageEntries = 1
			w.bucket.latency = time.Millisecond
			w.bucket.ignoresTokens = true
		})
		p := w.restart(volume)
		time.Sleep(copyTime)
		w.wantLog(p, "will be delivered from there")
		w.locked(func() { w.bucket.ignoresTokens = false })
		w.setOutage(false)
		w.settle(10 * time.Minute)
	})
}
