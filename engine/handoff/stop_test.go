package handoff

import (
	"strings"
	"testing"
	"time"
)

func TestAStopCancelsNoUploadThatWouldFinish(t *testing.T) {
	for name, c := range map[string]struct{ uploadTime, beforeStop time.Duration }{
		"it begins at the stop":     {uploadTime: 6 * time.Second},
		"it begins before the stop": {uploadTime: 12 * time.Second, beforeStop: 2*simInterval + 3*time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(w *world) {
				w.setOutage(true)
				p := w.start()
				if c.beforeStop > 0 { // It has its lease already.
					p.push(2)
				}
				// The push lies between two looks of the copier, so that the records share an object.
				time.Sleep(3*copyTime + simInterval/looksPerInterval/2)
				w.locked(func() { w.bucket.uploadTime = c.uploadTime })
				p.push(100)
				time.Sleep(c.beforeStop)
				if result := p.stop()[0]; !result.IsComplete || result.HandedOff < 100 {
					t.Errorf("the stop reports %+v", result)
				}
			})
		})
	}
}

func TestAStopRepeatsAnUploadThatHangs(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.setOutage(true)
		p := w.start().push(2)
		time.Sleep(3 * copyTime)
		w.setWeather(hanging)
		w.background.Go(func() {
			time.Sleep(time.Second)
			w.setWeather(fine)
		})
		if result := p.push(100).stop()[0]; result != (Result{HandedOff: 102, IsComplete: true}) {
			t.Errorf("the stop reports %+v", result)
		}
	})
}

func TestAStopCopiesAgainWhatHasVanished(t *testing.T) {
	for _, canUpload := range []bool{true, false} {
		simulate(t, 1, func(w *world) {
			w.setOutage(true)
			p := w.start().push(200)
			time.Sleep(copyTime)
			expiring := w.objectNames()
			p.push(50)
			time.Sleep(copyTime)
			w.locked(func() {
				w.givesUp = true
				for _, name := range expiring {
					if strings.Contains(name, "/") {
						w.deleteObjectLocked(name)
					}
				}
				w.givesUp = false
				if !canUpload {
					w.bucket.refuses = denial(writing)
					w.bucket.fineSince = time.Now()
				}
			})
			want := Result{HandedOff: 50}
			if canUpload {
				want = Result{HandedOff: 250, IsComplete: true}
			}
			if result := p.stop()[0]; result != want {
				t.Errorf("the stop reports %+v, want %+v", result, want)
			}
		})
	}
}

func TestAnAdopterKeepsAnObjectWhoseRestCannotBeUploaded(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.orphan(3000)
		w.locked(func() { w.bucket.failsUpload = func([]*pushed) bool { return true } })
		p := w.start()
		time.Sleep(time.Second)
		p.stop()
		w.locked(func() { w.bucket.failsUpload = nil })
		w.start()
		w.settle(2 * time.Minute)
	})
}

func TestABacklogIsNotContinuedByASinkThatHasLostASource(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.setOutage(true)
		p := w.start()
		p.push(10).stop()
		markers, err := listMarkers(p.volume.disk)
		w.must(err)
		w.must(markers[0].remove(p.volume.disk))
		const lostSource = 100
		markers[0].sources.SetBit(markers[0].sources, lostSource, 1)
		w.must(markers[0].write(p.volume.disk))

		if own := w.restart(p.volume).status().OwnBacklogs; len(own) > 0 {
			t.Errorf("it continues %v", own)
		}
	})
}
