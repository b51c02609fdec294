package engine_test

import (
	"slices"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// afterLosingASource stops a sink that no longer takes source 0. It has delivered several records of one key, and the
// other sink has the first of them as a dead letter.
func afterLosingASource(w *world) (returning, other *endpoint) {
	returning = w.orderedEndpoint()
	other = w.newEndpoint(drain.Options{OrderKey: "{.key}", BatchRecords: 1}, sinks.Abilities{OneByOne: true})
	other.refuses[0] = 400
	w.configure(returning, other)
	w.must(w.start())
	for key := 2; w.letters(deadletter.Dead) == 0; key += 2 { // the record dies once others have been accepted
		w.must(w.push(w.newEvents(0, 0, key)))
		time.Sleep(10 * time.Second)
	}
	w.must(w.push(w.newEvents(0, 0)))
	time.Sleep(time.Minute)
	w.must(w.stop())
	returning.sources = record.SetOf(1)
	w.configure(returning, other)
	w.must(w.start())
	return returning, other
}

func TestASinkThatRegainsASourceIsNotRewoundByALetter(t *testing.T) {
	heirs := map[string]func(returning, other *endpoint) []*endpoint{
		"as a copy":      func(returning, other *endpoint) []*endpoint { return []*endpoint{returning, other} },
		"by a migration": func(returning, _ *endpoint) []*endpoint { return []*endpoint{returning} },
	}
	for name, remaining := range heirs {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(w *world) {
				returning, other := afterLosingASource(w)
				other.outage = unreachable
				_, err := w.engine.Deliveries[1].Letters.Requeue(w.t.Context(), w.events[0].id)
				w.must(err)
				w.must(w.stop())
				w.events[0].mayBeLate = true // at the other sink

				returning.sources = record.SourceSet{}
				w.configure(remaining(returning, other)...)
				w.must(w.start())
				time.Sleep(time.Minute)
				w.locked(func() {
					if repeats := returning.arrivals - returning.firstTime; repeats > 0 {
						w.t.Errorf("the sink has got %d records again", repeats)
					}
				})
				w.settle()
			})
		})
	}
}

// The sink has finished these records, but only by spilling them, and they have left with the source.
func TestASinkThatRegainsASourceGetsTheLettersBackThatItHasPassedOn(t *testing.T) {
	simulate(t, 1, func(w *world) {
		rerouted(w)
		returning, heir := w.endpoints[0], w.endpoints[1]
		heir.outage = unreachable
		w.must(w.start())
		time.Sleep(time.Second)
		w.must(w.stop())

		returning.sources = record.SourceSet{}
		w.configure(returning)
		w.settle()
		isMissing := func(e *event) bool { return !w.hasArrived(returning, e) }
		if i := slices.IndexFunc(w.events, isMissing); i >= 0 {
			w.t.Errorf("the sink lacks record %d", i)
		}
	})
}
