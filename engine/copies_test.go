package engine_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/engine/tracking"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/sinks"
)

// startRelay starts an engine with that many sinks, and a table with a row for each key.
func startRelay(w *world, r *relay, sinkCount int, keys ...int) {
	var endpoints []*endpoint
	for range sinkCount {
		o := drain.Options{OrderKey: "{.key}", BatchRecords: 1}
		endpoints = append(endpoints, w.newEndpoint(o, sinks.Abilities{OneByOne: true}))
	}
	w.configure(endpoints...)
	r.world = w
	r.newest = map[*endpoint]map[int]int{}
	w.relay = r
	w.must(w.start())
	for _, key := range keys {
		r.addRow(firstRowKey + key)
	}
}

func wantStates(w *world, term *tracking.Term, want ...tracking.Copy) {
	w.t.Helper()
	if got := term.Unfinished(); !slices.Equal(got, want) {
		w.t.Errorf("the unfinished copies are %v, not %v", got, want)
	}
}

func TestACopyIsAsFarAsItsSlowestSink(t *testing.T) {
	simulate(t, 1, func(w *world) {
		r := new(relay)
		startRelay(w, r, 2, 0, 1, 2, 3)
		first, second := w.endpoints[0], w.endpoints[1]
		r.table[0].refusedWith[first] = namedAsBad
		r.table[1].refusedWith[first] = namedAsBad
		r.table[1].refusedWith[second] = 400 // which parks it
		w.engine.Deliveries[1].Pause(true)
		r.step(4)
		time.Sleep(time.Minute)
		if open, held := r.term.Counts(); open != 4 || held != 0 {
			w.t.Errorf("with a paused sink, %d copies are open and %d held", open, held)
		}

		w.engine.Deliveries[1].Pause(false)
		time.Sleep(time.Minute)
		wantStates(w, r.term, tracking.Copy{Number: 0, State: tracking.Dead}, tracking.Copy{Number: 1, State: tracking.Held})
		if got := slices.Sorted(slices.Values(r.term.TakeFinished())); !slices.Equal(got, []tracking.Number{2, 3}) {
			w.t.Errorf("the finished copies are %v", got)
		}

		_, letters := deadLettersOf(w.engine.Deliveries[0].Queue)
		w.engine.Deliveries[0].CountAsDropped(letters)
		if got := r.term.TakeFinished(); !slices.Equal(got, []tracking.Number{0}) {
			w.t.Errorf("after the first sink's drop, the finished copies are %v", got)
		}
	})
}

func TestTheEndOfATermRemovesItsDeadLettersWithoutALoss(t *testing.T) {
	for name, end := range map[string]func(*world){
		"End":     func(w *world) { w.relay.endTerm() },
		"restart": func(w *world) { w.must(errors.Join(w.stop(), w.start())) },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(w *world) {
				r := new(relay)
				startRelay(w, r, 1, 0, 1, 2)
				r.table[0].refusedWith[w.endpoints[0]] = namedAsBad
				r.step(2)
				time.Sleep(time.Minute)
				w.locked(func() { w.endpoints[0].outage = unreachable })
				r.step(1)
				time.Sleep(time.Hour) // the backoff is long by now

				end(w)
				time.Sleep(5 * time.Second)
				b := w.balanceOf(w.engine.Deliveries[0])
				isRemoved := b.Dead == 0 && b.Waiting == 0 && b.Withdrawn == 2
				if !isRemoved || b.Stored != 3 || b.Delivered != 1 || b.GivenUp+b.Unknown != 0 {
					w.t.Errorf("the balance is %+v", b)
				}
			})
		})
	}
}

func TestACallInFlightStillFinishesItsCopyAfterTheEnd(t *testing.T) {
	simulate(t, 1, func(w *world) {
		r := new(relay)
		startRelay(w, r, 1, 0, 0)
		w.locked(func() { w.endpoints[0].latency = 4 * time.Second })
		r.step(2)
		time.Sleep(2 * time.Second)
		r.endTerm()
		w.must(r.copies.AwaitCalls(context.Background()))
		if got := r.term.TakeFinished(); !slices.Equal(got, []tracking.Number{0}) {
			w.t.Errorf("the finished copies are %v", got)
		}
		time.Sleep(time.Minute)
		if b := w.balanceOf(w.engine.Deliveries[0]); b.Delivered != 1 || b.Withdrawn != 1 {
			w.t.Errorf("the balance is %+v", b)
		}
	})
}

func TestATermOutlivesItsDeadlineOnlyWhileNothingIsToBeSent(t *testing.T) {
	simulate(t, 1, func(w *world) {
		r := &relay{lease: 10 * time.Second}
		startRelay(w, r, 1, 0)
		r.step(1)
		time.Sleep(time.Minute)
		if !r.term.Extend(time.Now().Add(r.lease)) {
			w.t.Fatalf("an idle term has ended: %v", r.term.Err())
		}

		w.locked(func() { w.endpoints[0].outage = unreachable })
		r.addRow(firstRowKey)
		r.step(1)
		time.Sleep(2 * time.Minute)
		if r.term.Extend(time.Time{}) || !errors.Is(r.term.Err(), tracking.ErrExpired) {
			w.t.Errorf("a term with a waiting copy has the error %v", r.term.Err())
		}
	})
}

func TestADiscardEndsTheTermUnlessItFinishesTheCopies(t *testing.T) {
	for _, finishes := range []bool{false, true} {
		simulate(t, 1, func(w *world) {
			r := &relay{finishesGivenUp: finishes}
			startRelay(w, r, 1, 0, 1)
			w.locked(func() { w.endpoints[0].outage = unreachable })
			r.step(2)
			time.Sleep(time.Second)
			_, err := w.engine.Deliveries[0].Discard(context.Background(), tally.Discarded, 0)
			w.must(err)
			finished := r.term.TakeFinished()
			hasEnded := errors.Is(r.term.Err(), tracking.ErrCopyLost)
			if hasEnded == finishes || (len(finished) == 2) != finishes {
				w.t.Errorf("FinishesGivenUp is %t, the error %v, and %v are finished", finishes, r.term.Err(), finished)
			}
			b := w.balanceOf(w.engine.Deliveries[0])
			if b.GivenUp+b.Withdrawn != 2 || (b.GivenUp == 2) != finishes || b.Unknown != 0 {
				w.t.Errorf("FinishesGivenUp is %t, and the balance is %+v", finishes, b)
			}
		})
	}
}

func TestACopyContinuesFromItsPast(t *testing.T) {
	simulate(t, 1, func(w *world) {
		r := &relay{remembers: true}
		startRelay(w, r, 2, 0, 1, 2, 3)
		first, second := w.endpoints[0], w.endpoints[1]
		r.table[0].refusedWith[first] = namedAsBad
		r.table[1].refusedWith[first] = 400 // which parks it
		w.engine.Deliveries[1].Pause(true)
		r.step(4)
		time.Sleep(time.Second)
		fates := func() (all []tracking.Fate) {
			r.term.Pasts(func(_ tracking.Number, pasts []tracking.Past) { all = append(all, pasts[0].Fate, pasts[1].Fate) })
			return all
		}
		before := fates()
		const open = tracking.Undecided
		want := []tracking.Fate{tracking.Rejected, open, tracking.Parked, open, tracking.Confirmed, open, tracking.Confirmed, open}
		if !slices.Equal(before, want) {
			w.t.Fatalf("the fates are %v, not %v", before, want)
		}

		r.endTerm()
		w.locked(func() { delete(r.table[0].refusedWith, first) }) // a call would deliver it now
		r.step(4)
		time.Sleep(time.Second)
		if after := fates(); !slices.Equal(after, before) || r.table[0].arrived[first] {
			w.t.Errorf("in the next term, the fates are %v, not %v", after, before)
		}
		if b := w.balanceOf(w.engine.Deliveries[0]); b.Delivered != 2 || b.Dead != 1 || b.Parked != 1 {
			w.t.Errorf("the balance is %+v", b)
		}

		w.engine.Deliveries[1].Pause(false)
		ids, _ := deadLettersOf(w.engine.Deliveries[0].Queue)
		_, err := w.engine.Deliveries[0].Letters.Requeue(context.Background(), ids...)
		w.must(err)
		time.Sleep(time.Second)
		if got := r.term.TakeFinished(); !slices.Contains(got, 0) || len(got) < 3 || !r.table[0].arrived[second] {
			w.t.Errorf("after a requeue, the finished copies are %v", got)
		}
	})
}

func TestOnlyOpenCopiesTakeRoom(t *testing.T) {
	simulate(t, 1, func(w *world) {
		r := new(relay)
		startRelay(w, r, 1, 0, 1, 2)
		r.table[0].refusedWith[w.endpoints[0]] = namedAsBad
		w.engine.Deliveries[0].Pause(true)
		r.step(3)
		window := r.copies.Window()
		if room := r.term.Room(); room.Copies != window.Copies-3 || room.Bytes >= window.Bytes {
			w.t.Errorf("three open copies leave %+v of %+v", room, window)
		}
		w.engine.Deliveries[0].Pause(false)
		time.Sleep(time.Minute)
		if room := r.term.Room(); room != window {
			w.t.Errorf("one dead letter leaves %+v of %+v", room, window)
		}
	})
}
