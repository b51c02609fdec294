package engine_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// undelivered returns the numbers of the events of source 0 that the engine has yet to deliver.
func (w *world) undelivered() (numbers []int, err error) {
	isWanted := func(source record.Source) bool { return source == 0 }
	err = w.engine.VisitUndelivered(context.Background(), isWanted, func(r *record.Record) {
		number, err := numberOf(r.Payload)
		w.must(err)
		numbers = append(numbers, number)
	})
	slices.Sort(numbers)
	return slices.Compact(numbers), err
}

func (w *world) wantUndelivered(want ...int) {
	w.t.Helper()
	if got, err := w.undelivered(); err != nil || !slices.Equal(got, want) {
		w.t.Errorf("undelivered: %v, error %v; want %v", got, err, want)
	}
}

func (w *world) keyedEndpoint(neverOvertake bool) *endpoint {
	o := drain.Options{OrderKey: "{.key}", NeverOvertake: neverOvertake, BatchRecords: 1}
	return w.newEndpoint(o, sinks.Abilities{OneByOne: true})
}

func (w *world) restart() {
	w.must(w.stop())
	w.must(w.start())
	time.Sleep(time.Millisecond)
}

func TestARecordIsUndeliveredUntilEachSinkThatTakesItHasIt(t *testing.T) {
	simulate(t, 1, func(w *world) {
		quick, failing, ofOthers := w.keyedEndpoint(false), w.keyedEndpoint(false), w.keyedEndpoint(false)
		failing.outage = unreachable
		ofOthers.outage = unreachable
		ofOthers.sources = record.SetOf(1)
		w.configure(quick, failing, ofOthers)
		w.must(w.start())
		w.must(w.push(w.newEvents(0, 0, 1, 2)))
		time.Sleep(5 * time.Second)
		w.wantUndelivered(0, 2)
		w.restart()
		w.wantUndelivered(0, 2)
		w.locked(func() { failing.outage = 0 })
		time.Sleep(time.Minute)
		w.wantUndelivered()
	})
}

func TestARecordInTheDLQIsUndeliveredWhileLaterOnesWaitForIt(t *testing.T) {
	for name, c := range map[string]struct {
		status        int
		neverOvertake bool
		kind          deadletter.Kind
		want          []int
	}{
		"parked":                   {status: 500, kind: deadletter.Failed, want: []int{0}},
		"dead":                     {status: 400, kind: deadletter.Dead},
		"dead, and blocks its key": {status: 400, neverOvertake: true, kind: deadletter.Dead, want: []int{0}},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(w *world) {
				p := w.keyedEndpoint(c.neverOvertake)
				p.refuses[0] = c.status
				w.configure(p)
				w.must(w.start())
				w.must(w.push(w.newEvents(0, 0)))
				for began := time.Now(); w.letters(c.kind) == 0; {
					if time.Since(began) > time.Hour {
						w.t.Fatal("the record has not reached the DLQ")
					}
					w.must(w.push(w.newEvents(0, 2)))
					time.Sleep(5 * time.Second)
				}
				w.wantUndelivered(c.want...)
				w.restart()
				w.wantUndelivered(c.want...)
			})
		})
	}
}

func TestSpilledRecordsAreUndelivered(t *testing.T) {
	simulate(t, 1, func(w *world) {
		withBusyKey(w)
		awaitSpill(w)
		got, err := w.undelivered()
		w.must(err)
		for _, e := range w.events {
			if e.source() == 0 && !w.hasArrived(w.endpoints[0], e) && !slices.Contains(got, e.number) {
				w.t.Fatalf("event %d has not arrived, and is not reported", e.number)
			}
		}
	})
}

func TestWhatIsNotReportedAsUndeliveredIsNotSentAgainAfterAPowerCut(t *testing.T) {
	simulate(t, 1, func(w *world) {
		p := w.keyedEndpoint(false)
		w.configure(p)
		w.must(w.start())
		event := w.newEvents(0, 0)
		w.must(w.push(event))
		for !w.hasArrived(p, event[0]) {
			time.Sleep(time.Millisecond)
		}
		time.Sleep(time.Millisecond)
		w.wantUndelivered()
		w.cutPower(vfstest.KeepNone)
		w.must(w.start())
		time.Sleep(time.Minute)
		w.locked(func() {
			if p.arrivals != 1 {
				w.t.Errorf("the record has arrived %d times", p.arrivals)
			}
		})
	})
}

func TestRecordsThatNeedAMissingKeyLeaveADoubt(t *testing.T) {
	simulate(t, 1, func(w *world) {
		withLockedSpill(w)
		for _, e := range w.events {
			e.mayBeLate = true
		}
		w.must(w.start())
		for range 2 { // before and after the sink goes on without them
			time.Sleep(readTimeout - time.Minute)
			if got, err := w.undelivered(); err == nil {
				w.t.Errorf("the engine is sure that only %v are undelivered", got)
			}
		}
	})
}
