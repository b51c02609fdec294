package handoff

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
	"weak"

	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/internal/test/turntest"
)

var (
	historyCount = flag.Int("histories", 0, "how many histories TestHistoriesLoseNothing draws; 0: the tier's number")
	firstSeed    = flag.Uint64("first-seed", 1, "the seed of the first of them")
)

// TestHistoriesLoseNothing draws histories of a fleet. A seed fixes the steps and the names, and together with the
// flag -order also how the goroutines interleave.
func TestHistoriesLoseNothing(t *testing.T) {
	count := *historyCount
	if count == 0 {
		count = testtier.Size(24, 400)
	}
	for seed := *firstSeed; seed < *firstSeed+uint64(count); seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			simulateInOrder(t, seed, turntest.Order(), func(w *world) { newHistory(w, seed).run() })
		})
	}
}

func TestASeedReplaysExactly(t *testing.T) {
	if turntest.Order() == turntest.GoChooses {
		t.Skip("Go chooses the order of goroutines")
	}
	count := cmp.Or(*historyCount, testtier.Size(2, 20))
	for seed := *firstSeed; seed < *firstSeed+uint64(count); seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			var traces [2]string
			for i := range traces {
				simulateInOrder(t, seed, turntest.Order(), func(w *world) {
					newHistory(w, seed).run()
					w.locked(func() { traces[i] = w.trace.String() })
				})
			}
			turntest.WantSameTrace(t, traces[0], traces[1])
		})
	}
}

// A long search must need no more memory than one history does.
func TestAWorldIsFreedByTheNextCollection(t *testing.T) {
	var ended weak.Pointer[world]
	simulate(t, 1, func(w *world) {
		ended = weak.Make(w)
		w.orphan(10)
		w.start()
		w.settle(time.Minute)
	})
	runtime.GC()
	if ended.Value() != nil {
		t.Error("something still refers to the world")
	}
}

// history draws the steps for a world.
type history struct {
	*world
	draw *rand.Rand
	// idle has the volumes that no pod uses, and that will be used again.
	idle []*volume
	// isGentle is true if pods only stop, and the bucket works. No dead letter may then come back to life.
	isGentle bool
}

func newHistory(w *world, seed uint64) *history {
	h := &history{world: w, draw: rand.New(rand.NewPCG(seed, 0))}
	if h.oneIn(3) {
		w.addEndpoint()
	}
	if h.oneIn(3) {
		w.keys = testKeys
	}
	if h.oneIn(4) {
		w.orderKey = ""
	}
	if h.oneIn(2) {
		w.padding = strings.Repeat("x", 3000) // A segment then fills within a history.
	}
	if h.oneIn(2) {
		w.window = 16
	}
	h.isGentle = h.oneIn(3)
	w.bucket.ignoresConditions = !h.isGentle && h.oneIn(4)
	w.mayRevive = w.bucket.ignoresConditions
	w.bucket.keepsFolders = h.oneIn(6)
	if h.oneIn(3) {
		w.bucket.pageEntries = 7
		w.bucket.latency = 5 * time.Millisecond
	}
	for _, e := range w.endpoints {
		e.rejects = true
		e.fails = true
	}
	return h
}

func (h *history) oneIn(n int) bool { return h.draw.IntN(n) == 0 }

func (h *history) run() {
	steps := []func(){
		h.pushSome, h.pushSome, h.pushSome, h.pushSome, h.wait, h.wait, h.wait,
		h.changeEndpoint, h.changeEndpoint, h.startOne, h.startOne, h.stopOne,
	}
	if !h.isGentle {
		steps = append(steps, h.changeWeather, h.killOne, h.freezeOrThaw, h.misuseVolume)
	}
	h.start()
	h.start()
	h.setOutage(true)
	for i := range 70 {
		steps[h.draw.IntN(len(steps))]()
		if i == 35 {
			h.wantProgress()
			h.setOutage(h.oneIn(2))
		}
	}
	h.recover()
}

// anyPod returns nil if none runs.
func (h *history) anyPod() *pod {
	if len(h.pods) == 0 {
		return nil
	}
	return h.pods[h.draw.IntN(len(h.pods))]
}

func (h *history) pushSome() {
	p := h.anyPod()
	if p == nil || p.isFrozen() {
		return
	}
	for range 1 + h.draw.IntN(3) {
		p.push(1 + h.draw.IntN(8))
		if h.oneIn(8) {
			p.pushRejected()
			p.pushOne(keyOfRejected, sound)
		}
		if h.oneIn(12) {
			p.pushFailing()
		}
		h.pass(time.Duration(h.draw.Int64N(int64(simInterval))))
	}
}

// wait takes up to some intervals, or up to somewhat more than a lease.
func (h *history) wait() {
	limit := 3 * simInterval
	if h.oneIn(4) {
		limit = 2 * leaseTime
	}
	h.pass(time.Duration(h.draw.Int64N(int64(limit))))
}

func (h *history) changeEndpoint() {
	e := h.endpoints[h.draw.IntN(len(h.endpoints))]
	isDown := !h.oneIn(3)
	latency := []time.Duration{10 * time.Millisecond, 300 * time.Millisecond, 2 * time.Second}[h.draw.IntN(3)]
	h.note("%s is down: %v; its latency is %v", e.name, isDown, latency)
	h.locked(func() {
		e.isDown = isDown
		e.latency = latency
	})
}

func (h *history) changeWeather() {
	all := []weather{fine, fine, fine, fine, down, hanging, losesResponses, delays}
	h.setWeather(all[h.draw.IntN(len(all))])
}

func (h *history) startOne() {
	switch {
	case len(h.pods) >= 4:
	case len(h.idle) > 0 && !h.oneIn(3):
		h.restart(h.idle[0])
		h.idle = h.idle[1:]
	default:
		h.start()
	}
}

func (h *history) stopOne() {
	if p := h.anyPod(); p != nil {
		p.stop()
		h.keepOrWipe(p.volume)
	}
}

func (h *history) killOne() {
	if p := h.anyPod(); p != nil {
		p.kill()
		h.keepOrWipe(p.volume)
	}
}

func (h *history) keepOrWipe(v *volume) {
	if !h.isGentle && h.oneIn(2) {
		h.idle = append(h.idle, v)
		return
	}
	h.note("the disk of %s is wiped", v.host)
	h.excuseUnsafe(v)
}

func (h *history) freezeOrThaw() {
	if i := slices.IndexFunc(h.pods, (*pod).isFrozen); i >= 0 {
		h.note("%s thaws", h.pods[i].volume.host)
		h.pods[i].thaw()
	} else if p := h.anyPod(); p != nil {
		p.freeze()
	}
}

// misuseVolume takes a snapshot of a running pod's disk, which a further pod will use, or damages an idle volume.
func (h *history) misuseVolume() {
	if p := h.anyPod(); p != nil && h.oneIn(2) {
		h.idle = append(h.idle, p.volume.snapshot(h.world))
	} else if len(h.idle) > 0 {
		h.idle[0].damage(h.world, h.draw)
	}
}

// snapshot returns a copy of v, which owes nothing of its own yet.
func (v *volume) snapshot(w *world) *volume {
	w.note("the disk of %s is copied", v.host)
	w.locked(func() { v.isDisordered = true })
	return &volume{host: v.host, disk: v.disk.Clone(), isDisordered: true}
}

// damage flips a bit in a record of a segment or of a dead-letter queue, if v has any.
func (v *volume) damage(w *world, draw *rand.Rand) {
	var files []string
	for _, name := range v.disk.Names() {
		content, _ := v.disk.Bytes(name)
		holdsRecords := strings.Contains(name, ".wab") || strings.Contains(name, "letters_")
		if holdsRecords && len(bytes.TrimRight(content, "\x00")) > 1024 {
			files = append(files, name)
		}
	}
	if len(files) == 0 {
		return
	}
	name := files[draw.IntN(len(files))]
	content, _ := v.disk.Bytes(name)
	offset := 512 + draw.Int64N(int64(len(bytes.TrimRight(content, "\x00"))-512))
	w.note("the disk of %s is damaged in %s at %d", v.host, name, offset)
	w.must(v.disk.FlipBit(name, offset, 0))
	w.locked(func() {
		v.isDisordered = true
		for _, r := range w.records {
			r.isOnDamagedDisk = r.isOnDamagedDisk || r.volume.host == v.host
		}
	})
	w.excuseUnsafe(v)
}

// progressTime allows for leases that expire, and for backlogs that are given back and tried again.
const progressTime = 5 * time.Minute

// wantProgress ends all faults but the defective records, and wants the other records to arrive.
func (h *history) wantProgress() {
	h.setWeather(fine)
	for _, p := range h.pods {
		p.thaw()
	}
	if len(h.pods) == 0 {
		h.start()
	}
	h.setOutage(false)
	h.locked(func() {
		for _, e := range h.endpoints {
			e.latency = 10 * time.Millisecond
		}
	})
	h.await("the sound records", idlePause+progressTime, func() bool { return h.overdue() == 0 })
}

// replaceAll leaves the work to one pod without records of its own.
func (h *history) replaceAll() {
	for _, p := range slices.Clone(h.pods) {
		p.stop()
	}
	h.start()
}

// recover wants an idle adopter to get past the defective records. It then repairs the endpoints, which must not bring
// a dead letter back to life, and finally requeues those.
func (h *history) recover() {
	h.setWeather(fine)
	for _, p := range h.pods {
		p.thaw()
	}
	for _, v := range h.idle {
		h.restart(v)
	}
	h.pass(time.Minute) // The delayed requests take effect.
	h.replaceAll()
	h.wantProgress()

	h.pods[0].stop()
	h.locked(func() {
		for _, e := range h.endpoints {
			e.rejects = false
			e.fails = false
		}
	})
	last := h.start()
	h.pass(time.Minute)
	h.await("the requeued letters", progressTime, func() bool {
		last.requeueDead()
		return h.missing() == 0 && len(h.objectNames()) == 0
	})
	h.settle(0)
}
