package handoff

import (
	"testing"
	"time"

	"github.com/weir-agent/weir/wab/record"
)

// A tally has room for only some of the ranges that were given up, and merges the others.
func TestScatteredRecordsThatWereGivenUpDoNotReturnAfterAKill(t *testing.T) {
	const dropped = 100
	simulate(t, 1, func(w *world) {
		w.endpoints[0].rejects = true
		w.givesUp = true
		p := w.start()
		for range dropped {
			p.pushRejected()
			p.push(orderKeys)
		}
		time.Sleep(time.Minute)

		sink := p.engine.Deliveries[0]
		var letters []record.Coordinate
		var ids []record.ID
		for letter, err := range sink.Letters.List() {
			w.must(err)
			letters = append(letters, letter.Coordinate)
			ids = append(ids, letter.ID)
		}
		if len(letters) != dropped {
			w.t.Fatalf("there are %d letters, want %d", len(letters), dropped)
		}
		w.setWeather(down)
		sink.NoteDropping(w.t.TempDir(), letters)
		_, err := sink.Letters.Drop(w.t.Context(), ids...)
		w.must(err)
		p.kill()

		w.setWeather(fine)
		w.locked(func() { w.endpoints[0].rejects = false })
		w.restart(p.volume)
		w.await("an empty bucket", 5*time.Minute, func() bool { return len(w.objectNames()) == 0 })
		if n := w.missing(); n != dropped {
			w.t.Errorf("%d records are undelivered, want the %d that were dropped", n, dropped)
		}
		w.wantDuplicates(0)
	})
}
