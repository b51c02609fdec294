package handoff

import (
	"slices"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
)

// startWithDeadLetter returns a pod that has had the time to copy its one dead letter.
func (w *world) startWithDeadLetter() *pod {
	w.endpoints[0].rejects = true
	p := w.start()
	p.pushRejected()
	w.await("the dead letter", time.Minute, func() bool {
		p.push(1) // A record dies only while others are accepted.
		return p.engine.Deliveries[0].Undelivered().Letters(deadletter.Dead) == 1
	})
	time.Sleep(time.Minute)
	return p
}

// A dead letter keeps its copy, which must not hide that the copies of delivered records have yet to be deleted.
func TestACopierWithADeadLetterIsBusyUntilTheOtherCopiesAreDeleted(t *testing.T) {
	simulate(t, 1, func(w *world) {
		p := w.startWithDeadLetter()
		w.wantStatus(p, "no work", func(h *Status) bool { return h.CopiedRecords == 1 && !h.Busy })

		w.setOutage(true)
		p.push(10)
		time.Sleep(copyTime)
		w.setWeather(down)
		w.setOutage(false)
		time.Sleep(time.Minute)
		w.wantStatus(p, "copies to delete", func(h *Status) bool { return h.Busy })

		w.setWeather(fine)
		time.Sleep(time.Minute)
		w.wantStatus(p, "no work", func(h *Status) bool { return h.CopiedRecords == 1 && !h.Busy })
	})
}

// Letters can finish one by one, and each shrink costs three requests.
func TestAnAdopterPausesBeforeItShrinksAnObject(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.endpoints[0].fails = true
		w.setOutage(true)
		owner := w.start()
		owner.pushFailing()
		owner.push(10).stop()
		w.setOutage(false)
		w.start()
		time.Sleep(time.Second)
		adopted := w.objectNames()

		time.Sleep(shrinkPause - 2*time.Second)
		if names := w.objectNames(); !slices.Equal(names, adopted) || w.missing() > 1 {
			t.Errorf("%d records are missing, and the objects %q have become %q", w.missing(), adopted, names)
		}
		time.Sleep(2 * shrinkPause)
		if names := w.objectNames(); slices.Equal(names, adopted) {
			t.Errorf("the objects %q were not shrunk", names)
		}
	})
}

func TestAnAdopterWithADeadLetterIsBusyWhileItsSinkDelivers(t *testing.T) {
	simulate(t, 1, func(w *world) {
		p := w.startWithDeadLetter()
		w.orphan(10)
		w.locked(func() { w.endpoints[0].latency = 4 * time.Second })
		p.handoff.Refresh()
		time.Sleep(2 * time.Second)
		w.wantStatus(p, "an adoption in progress", func(h *Status) bool { return h.AdoptedBacklogs == 1 && h.Busy })
	})
}
