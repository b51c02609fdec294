package handoff

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/engine/tracking"
	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/wab/record"
)

// awaitDeath pushes other records until a letter is dead, because none dies unless others are accepted.
func (w *world) awaitDeath(p *pod) {
	w.await("the dead letter", time.Minute, func() bool {
		p.push(1)
		return p.letters(deadletter.Dead) == 1
	})
}

func TestADeadLetterStaysDeadInTheNextPods(t *testing.T) {
	for name, end := range map[string]func(*pod){
		"stop": func(p *pod) { p.stop() },
		"kill": func(p *pod) {
			time.Sleep(copyTime)
			p.kill()
		},
	} {
		for _, diesAtAdopter := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " at an adopter: ", diesAtAdopter), func(t *testing.T) {
				simulate(t, 1, func(w *world) {
					w.endpoints[0].rejects = true
					w.setOutage(true)
					p := w.start()
					p.pushRejected()
					p.pushOne(keyOfRejected, sound)
					time.Sleep(copyTime) // The record is copied before it dies.
					if diesAtAdopter {
						p.stop()
						p = w.start()
					}
					w.setOutage(false)
					w.awaitDeath(p)
					time.Sleep(time.Second)
					end(p)

					w.locked(func() { w.endpoints[0].rejects = false })
					for range 2 {
						p = w.start()
						time.Sleep(10 * time.Minute)
						if w.missing() != 1 || p.letters(deadletter.Dead) != 1 {
							t.Fatalf("%d records are missing, and %d are dead", w.missing(), p.letters(deadletter.Dead))
						}
						for letter := range p.engine.Deliveries[0].Letters.List() {
							if letter.Status != 400 || !strings.Contains(letter.Reason, "invalid") {
								t.Errorf("the letter has the status %d and the reason %q", letter.Status, letter.Reason)
							}
						}
						w.wantStatus(p, "one adoption", func(h *Status) bool { return h.Adoptions == 1 && !h.Busy })
						end(p)
					}
				})
			})
		}
	}
}

func TestARequeueReachesTheNextPod(t *testing.T) {
	for _, atAdopter := range []bool{false, true} {
		simulate(t, 1, func(w *world) {
			p := w.startWithDeadLetter()
			if atAdopter {
				p.stop()
				p = w.start()
				time.Sleep(copyTime)
			}
			p.engine.Deliveries[0].Pause(true)
			p.requeueDead()
			time.Sleep(copyTime)
			p.kill()
			w.locked(func() { w.endpoints[0].rejects = false })
			w.start()
			w.settle(2 * time.Minute)
		})
	}
}

func TestAParkedRecordIsParkedInTheNextPod(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.endpoints[0].fails = true
		p := w.start()
		p.pushFailing()
		w.await("the parked record", time.Minute, func() bool { return p.push(1).letters(deadletter.Failed) == 1 })
		time.Sleep(time.Second)
		p.stop()
		p = w.start()
		w.await("the adopter's parked record", time.Second, func() bool { return p.letters(deadletter.Failed) == 1 })
		w.locked(func() { w.endpoints[0].fails = false })
		w.settle(2 * time.Minute)
	})
}

// On its own disk, a letter does not expire for its age either.
func TestAnOldLetterDoesNotExpireInTheNextPod(t *testing.T) {
	for _, kind := range []deadletter.Kind{deadletter.Dead, deadletter.Failed} {
		simulate(t, 1, func(w *world) {
			w.maxAge = 5 * time.Minute
			w.endpoints[0].rejects = true
			w.endpoints[0].fails = true
			p := w.start()
			if kind == deadletter.Dead {
				p.pushRejected()
			} else {
				p.pushFailing()
			}
			w.await("the letter", time.Minute, func() bool { return p.push(1).letters(kind) == 1 })
			time.Sleep(2 * w.maxAge)
			p.stop()
			p = w.start()
			time.Sleep(giveBackAfter / 2) // The oracle notices if the record leaves the bucket.
			if n := p.letters(kind); n != 1 {
				t.Errorf("the next pod has %d letters of the kind %d", n, kind)
			}
		})
	}
}

func TestTidyingFailsWhileTheBucketKeepsADroppedRecord(t *testing.T) {
	for _, atAdopter := range []bool{false, true} {
		simulate(t, 1, func(w *world) {
			p := w.startWithDeadLetter()
			if atAdopter {
				p.stop()
				p = w.start()
				time.Sleep(copyTime)
			}
			w.locked(func() {
				w.givesUp = true
				w.bucket.refuses = denial(deleting)
			})
			sink := p.engine.Deliveries[0]
			for letter := range sink.Letters.List() {
				sink.NoteDropping(t.TempDir(), []record.Coordinate{letter.Coordinate})
				_, err := sink.Letters.Drop(context.Background(), letter.ID)
				w.must(err)
			}
			if p.handoff.Tidy(context.Background()) == nil {
				t.Errorf("it has succeeded, and the bucket has %q", w.objectNames())
			}
			w.locked(func() { w.bucket.refuses = nil })
			w.must(p.handoff.Tidy(context.Background()))
			if names := w.objectNames(); len(names) > 0 {
				t.Errorf("the bucket has %q", names)
			}
		})
	}
}

func TestTheMarksOfTheLargestObjectFit(t *testing.T) {
	marks := letterMarks{}
	for i := range objectRecords {
		marks[i] = tracking.Past{Fate: tracking.Rejected, Status: 400, Reason: fmt.Sprintf("%01024d", i)}
	}
	encoded := appendMarks(nil, marks, objectRecords)
	decoded, rest, err := cutMarks(encoded, objectRecords)
	if err != nil || len(rest) > 0 || len(decoded) != objectRecords || decoded[0] != marks[0] {
		t.Fatalf("got %d marks, %d further bytes and %v", len(decoded), len(rest), err)
	}
	if last := decoded[objectRecords-1]; last != (tracking.Past{Fate: tracking.Rejected, Status: 400}) {
		t.Errorf("the last mark is %+v", last)
	}
	const otherBytes = 64 << 10
	if len(encoded)+uplink.MaxBytes+otherBytes > maxObjectBytes {
		t.Errorf("the marks take %d bytes", len(encoded))
	}
}
