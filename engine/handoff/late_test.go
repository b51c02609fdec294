package handoff

import (
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
	"time"
)

// This file has the objects that appear in a folder whose holder has had no reason to expect them.

// takeObjects empties the bucket, as if no upload had taken effect yet, and returns the objects with records.
func (w *world) takeObjects() map[string]simObject {
	taken := w.objectsWithRecords()
	w.locked(func() {
		for _, o := range taken {
			for _, r := range o.records {
				r.fates[0].objects--
			}
		}
		clear(w.bucket.objects)
	})
	return taken
}

func (w *world) objectsWithRecords() (objects map[string]simObject) {
	w.locked(func() { objects = maps.Clone(w.bucket.objects) })
	maps.DeleteFunc(objects, func(_ string, o simObject) bool { return len(o.records) == 0 })
	return objects
}

// addToTheBacklog stores objects in the folder of the only backlog, and leaves its lease alone.
func (w *world) addToTheBacklog(objects map[string]simObject) {
	folder, _, _ := strings.Cut(slices.Min(slices.Collect(maps.Keys(w.objectsWithRecords()))), "/")
	w.locked(func() {
		for name, o := range objects {
			w.setObjectLocked(folder+"/"+path.Base(name), o)
		}
	})
}

func TestADeadLetterDoesNotHideALateObjectOfItsBacklog(t *testing.T) {
	for name, isAdopted := range map[string]bool{"an own backlog": false, "an adopted backlog": true} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(w *world) {
				w.orphan(10)
				late := w.takeObjects()
				w.endpoints[0].rejects = true
				w.bucket.pageEntries = 1 // The late objects come after the letter's.
				p := w.start()
				p.pushRejected()
				time.Sleep(time.Minute)
				if isAdopted {
					p.stop()
					w.start()
					time.Sleep(time.Minute)
				}
				w.addToTheBacklog(late)
				w.await("the late records", idlePause+time.Minute, func() bool { return w.missing() == 1 })
				w.wantDuplicates(0)
			})
		})
	}
}

func TestALateUploadToAnAbandonedBacklogOvertakesNothing(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.orphan(1)
		stray := w.takeObjects()
		w.setOutage(true)
		owner := w.start().push(20)
		time.Sleep(2 * copyTime)
		earlier := w.objectsWithRecords()
		owner.push(20)
		time.Sleep(2 * copyTime)
		later := w.objectsWithRecords()
		maps.DeleteFunc(later, func(name string, _ simObject) bool { return earlier[name].records != nil })
		owner.stop()
		w.addToTheBacklog(stray)

		owner = w.restart(owner.volume)
		time.Sleep(lateWriteTime / 2)
		w.wantLog(owner, "will be delivered from there")
		w.locked(func() {
			for name, o := range later {
				w.setObjectLocked(name, o)
			}
		})
		time.Sleep(lateWriteTime)
		owner.freeze() // The other weir is the first to reach the endpoint.
		w.setOutage(false)
		w.start()
		w.settle(2 * time.Minute)
	})
}
