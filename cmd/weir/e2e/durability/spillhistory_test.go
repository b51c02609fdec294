//go:build faults && linux

package durability

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testtier"
)

var (
	spillSeeds     = flag.Int("spill-seeds", 0, "how many histories TestSpillingChangesOnlyDelay tries")
	firstSpillSeed = flag.Uint64("first-spill-seed", 1, "the first of them")
)

// firstSpillingRelease can finish what later ones have spilled.
const firstSpillingRelease = "123c9db8"

// spillHistory is drawn from a seed. It runs once with spilling, and once without.
type spillHistory struct {
	Compressed, Encrypted, NeverOvertake bool
	WhenFull                             string // "" for no limit on the backlog
	Sinks                                string // one, two, or routed by source
	BadEvery                             int
	Steps                                []string
	End                                  string
}

func drawSpillHistory(seed uint64) spillHistory {
	r := rand.New(rand.NewPCG(seed, 119))
	oneOf := func(all ...string) string { return all[r.IntN(len(all))] }
	h := spillHistory{
		Compressed: r.IntN(2) == 0, Encrypted: r.IntN(3) == 0, NeverOvertake: r.IntN(2) == 0, BadEvery: r.IntN(2) * 300,
		WhenFull: oneOf("", "refuse", "skip_oldest"), Sinks: oneOf("one", "two", "routed"),
		End: oneOf("drain", "drain", "rescue after a kill", "rescue after a stop"),
	}
	change := map[string]string{"one": "rename", "two": "remove", "routed": "reroute"}[h.Sinks]
	for range 2 + r.IntN(3) {
		h.Steps = append(h.Steps, oneOf("permit", "push", "kill", "restart", "rename", change, change, "full disk",
			"discard", "erase", "rollback"))
	}
	return h
}

// spillOutcome is what the users of one run have seen.
type spillOutcome struct {
	arrivals map[string]arrival // by path
	statuses []string           // of the commands
	spilled  bool
}

func TestSpillingChangesOnlyDelay(t *testing.T) {
	testtier.Full(t)
	neverSpills := launchtest.BuildPatched(t, "cmd/weir", map[string]string{
		filepath.Join(launchtest.Root(), "cmd/weir/internal/daemon/spillbusykeys.go"): "package daemon\n\n" +
			"const spillBusyKeys = false\n",
	})
	release := launchtest.BuildRelease(t, firstSpillingRelease, "cmd/weir")
	for n := range cmp.Or(*spillSeeds, testtier.Size(4, 40)) {
		seed := *firstSpillSeed + uint64(n)
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			h := drawSpillHistory(seed)
			t.Logf("%+v", h)
			control := newSpillRun(t, h, neverSpills, neverSpills, false)
			without := control.play()
			run := newSpillRun(t, h, weirtest.Binary(t), release, true)
			with := run.play()
			if !with.spilled || without.spilled {
				t.Fatalf("spilled: %t, and in the control: %t", with.spilled, without.spilled)
			}
			if !slices.Equal(with.statuses, without.statuses) {
				t.Errorf("with a spill: %q\nwithout: %q", with.statuses, without.statuses)
			}
			for path, a := range with.arrivals {
				run.compare(path, a, without.arrivals[path])
			}
		})
	}
}

func (r *spillRun) compare(path string, with, without arrival) {
	lostToo := map[int]bool{}
	for _, n := range without.missing {
		lostToo[n] = true
	}
	onlyWith := slices.DeleteFunc(slices.Clone(with.missing), func(n int) bool { return lostToo[n] })
	if len(onlyWith) > 0 {
		r.t.Errorf("%s lacks %d records that it gets without a spill, such as %d", path, len(onlyWith), onlyWith[0])
	}
	for _, a := range []arrival{with, without} {
		if last := len(a.missing) - 1; last >= 0 && a.missing[last] >= r.mayLack[path] {
			r.t.Errorf("%s lacks record %d, which nobody has given up", path, a.missing[last])
		}
		if a.inversions > 0 || a.duplicates > 0 && !r.mayRepeat[path] {
			r.t.Errorf("%s has %d inversions and %d duplicates with a spill, and %d and %d without", path,
				with.inversions, with.duplicates, without.inversions, without.duplicates)
		}
	}
}

// spillRun is one run of a history.
type spillRun struct {
	*spillRig
	history spillHistory
	volume  string
	release string // the binary for a rollback
	spills  bool
	outcome spillOutcome

	names     []string        // of all sinks so far
	mayLack   map[string]int  // by path, the records before this number
	mayRepeat map[string]bool // by path: after a kill, or at a new sink
	busyLeft  int             // at least this many records of the busy key wait at the gate
}

func newSpillRun(t *testing.T, h spillHistory, program, release string, spills bool) *spillRun {
	r := &spillRun{
		history: h, volume: mountVolume(t, 64), release: release, spills: spills,
		mayLack: map[string]int{}, mayRepeat: map[string]bool{},
	}
	r.spillRig = newSpillRig(t, r.volume)
	r.Program = program
	r.wab = "max_bytes = '16MiB'\nmin_free_bytes = '4MiB'\n"
	limit := "4MiB" // several times the backlog
	if h.Compressed {
		r.wab += "compression = 'zstd'\n"
		limit = "320KiB"
	}
	if h.Encrypted {
		r.wab += "key_env = 'SPILL_KEY'\n"
	}
	r.drain = fmt.Sprintf("never_overtake = %t\n", h.NeverOvertake)
	if h.WhenFull != "" {
		r.sinks[0].extra = fmt.Sprintf("max_backlog_bytes = %q\nwhen_full = %q\n", limit, h.WhenFull)
	}
	switch h.Sinks {
	case "two":
		r.sinks = append(r.sinks, spillSink{name: "second", path: otherPath})
	case "routed":
		r.sinks = append(r.sinks, spillSink{name: "second", path: gatedPath, source: "http", extra: r.sinks[0].extra})
		r.sinks[0].source = "socket"
	}
	return r
}

// mountVolume returns a new file system of that many MiB.
func mountVolume(t *testing.T, mebibytes int) string {
	volume := t.TempDir()
	if err := syscall.Mount("tmpfs", volume, "tmpfs", 0, fmt.Sprintf("size=%dm,mode=0700", mebibytes)); err != nil {
		launchtest.Missing(t, os.NewSyscallError("mount", err))
	}
	t.Cleanup(func() { _ = syscall.Unmount(volume, syscall.MNT_DETACH) }) // otherwise removing it fails the test
	return volume
}

func (r *spillRun) play() spillOutcome {
	r.start()
	r.pushPairs(importEvents)
	if r.spills {
		r.awaitQuietKeys()
		r.Await("a spill", func() bool { return r.spilled() > 0 })
	}
	r.outcome.spilled = r.spilled() > 0
	for _, step := range r.history.Steps {
		for _, s := range r.sinks {
			r.names = append(r.names, cmp.Or(s.name, "default"))
		}
		r.step(step)
	}
	r.end()
	r.outcome.arrivals = map[string]arrival{gatedPath: r.arrivalAt(gatedPath)}
	if r.history.Sinks == "two" {
		r.outcome.arrivals[otherPath] = r.arrivalAt(otherPath)
	}
	return r.outcome
}

func (r *spillRun) note(what string, result any) {
	r.outcome.statuses = append(r.outcome.statuses, fmt.Sprint(what, ": ", result))
}

// hasGate reports whether the sink with the busy key is still there.
func (r *spillRun) hasGate() bool { return r.sinks[0].path == gatedPath }

func (r *spillRun) pushPairs(n int) {
	r.note("push", r.push(r.pairs(n, r.history.BadEvery)...))
	if r.history.Sinks == "two" {
		r.Await("the other sink", func() bool { return r.hasAnswered(otherPath, r.pushed) })
	}
	if !r.hasGate() {
		r.mayLack[gatedPath] = len(r.pushed)
		return
	}
	r.busyLeft += n
}

func (r *spillRun) permitSome() {
	if n := min(r.busyLeft/2, 100); n > 0 && r.hasGate() {
		r.permit(n)
		r.busyLeft -= n
	}
}

func (r *spillRun) step(step string) {
	switch step {
	case "permit":
		r.permitSome()
	case "push":
		r.pushPairs(300)
	case "kill":
		r.kill()
		r.excuseDuplicates()
		r.start()
	case "restart":
		r.stop()
		r.start()
	case "rename", "remove", "reroute":
		r.stop()
		r.changeSinks(step)
		r.start()
	case "full disk":
		filler := filepath.Join(r.volume, "filler")
		fillVolume(r.t, filler)
		r.permitSome()
		if err := os.Remove(filler); err != nil {
			r.t.Fatal(err)
		}
		r.run("health --wait 5m", 0)
	case "discard":
		if r.hasGate() {
			r.run("drain discard --yes --sink-name "+cmp.Or(r.sinks[0].name, "default"), 0)
			r.mayLack[gatedPath] = len(r.pushed)
			r.busyLeft = 0
			r.stop() // this ends the request of a discarded record
			r.start()
		}
	case "erase":
		if r.hasGate() && r.busyLeft > 0 {
			r.run("erase --yes --timeout 100ms", 1) // it must wait for the backlog
		}
	case "rollback":
		r.rollBack()
	}
}

func (r *spillRun) excuseDuplicates() {
	r.mayRepeat[gatedPath] = true
	r.mayRepeat[otherPath] = true
}

// changeSinks keeps the sink that has the socket's records first.
func (r *spillRun) changeSinks(step string) {
	first := &r.sinks[0]
	switch {
	case step == "remove" && len(r.sinks) == 2:
		r.mayLack[gatedPath] = len(r.pushed)
		r.sinks = r.sinks[1:]
		return
	case step == "reroute":
		first.name, r.sinks[1].name = r.sinks[1].name, first.name
	case len(r.sinks) == 1 && first.name != "":
		first.name = ""
	default:
		first.name = fmt.Sprint("name", len(r.names))
	}
	r.mayRepeat[first.path] = true
}

// rollBack lets the earlier release deliver a part. Its own accounting would exceed the limit on the backlog.
func (r *spillRun) rollBack() {
	r.stop()
	program, sinks := r.Program, slices.Clone(r.sinks)
	r.Program = r.release
	for i := range r.sinks {
		r.sinks[i].extra = ""
	}
	r.start()
	r.permitSome()
	r.stop()
	r.Program = program
	r.sinks = sinks
	r.start()
}

// fillVolume takes all free space with a new file.
func fillVolume(t *testing.T, path string) {
	file, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	var size int64
	for step := int64(16 << 20); step >= 4096; step /= 4 {
		for syscall.Fallocate(int(file.Fd()), 0, size, step) == nil {
			size += step
		}
	}
}

func (r *spillRun) end() {
	if r.history.End == "drain" {
		r.drainAll()
		return
	}
	if r.history.End == "rescue after a kill" {
		r.kill()
	} else {
		r.stop()
	}
	if r.hasGate() && r.busyLeft > 0 && !weirtest.PurgeKeeps(r.t, r.data) {
		r.t.Error("a purge deletes undelivered records")
	}
	r.open()
	r.excuseDuplicates()
	for _, s := range r.sinks {
		r.run("replay --since all --include-undelivered --sink "+cmp.Or(s.name, "default"), 0)
	}
}

func (r *spillRun) drainAll() {
	r.open()
	r.run("drain wait --timeout 5m", 0)
	for _, name := range append(r.names, cmp.Or(r.sinks[0].name, "default")) {
		r.try("deadletter requeue --all --sink-name " + name) // a removed sink may have none
	}
	r.run("acknowledge", 0)
	r.run("drain wait --strict --timeout 5m", 0)
	for _, s := range r.status().Sinks {
		if b := s.Balance; b.Stored != b.Delivered+b.Causes.Discarded {
			r.t.Errorf("the balance of sink %s is %+v", s.Name, b)
		}
	}
	r.stop()
	if weirtest.PurgeKeeps(r.t, r.data) {
		r.t.Error("a purge keeps a directory without records")
	}
}

// The default limit of the log is a share of the volume, which a spill must neither lower nor use up.
func TestASpillLeavesTheLogItsSpace(t *testing.T) {
	t.Parallel()
	r := newSpillRig(t, mountVolume(t, 200))
	r.sinks = append(r.sinks, spillSink{name: "second", path: gatedPath})
	r.start()
	before := r.status()
	const events = 900 // 90 MB, which fit into the log only once
	for range events / 100 {
		large := slices.Repeat([]spillEvent{{Key: busyKey, Text: fmt.Sprintf("%0100000d", 0)}}, 100)
		if !r.push(append(large, r.pairs(1, 0)...)...) {
			t.Fatalf("a push was refused:\n%s", r.run("status", 0))
		}
	}
	r.Await("a spill that stops", func() bool {
		r.showThatTheEndpointWorks()
		st := r.status()
		if st.FreeBytes < 64<<20 {
			t.Fatalf("%d bytes are free", st.FreeBytes)
		}
		return st.Sinks[0].OrderKeys.SpillLimit == "wab.min_free_bytes" && r.spilled() > 0
	})
	r.stop()
	r.start()
	if after := r.status(); after.MaxBytes < before.MaxBytes-1<<20 {
		t.Errorf("a restart has lowered wab.max_bytes from %d to %d", before.MaxBytes, after.MaxBytes)
	}
}

func TestAnHeirWaitsForAHandoverThatLacksSpace(t *testing.T) {
	t.Parallel()
	volume := mountVolume(t, 64)
	r := newSpillRig(t, volume)
	r.wab = "max_bytes = '16MiB'\nmin_free_bytes = '1MiB'\n"
	r.sinks = []spillSink{{name: "first", path: gatedPath, source: "socket"}, {name: "second", path: gatedPath, source: "http"}}
	r.spillAll(importEvents)
	r.run("drain pause", 0)
	r.push(spillEvent{Key: busyKey})
	r.stop()
	filler := filepath.Join(volume, "filler")
	fillVolume(t, filler)

	r.sinks = []spillSink{{name: "second", path: gatedPath}}
	r.open()
	r.start()
	r.run("status", 0, "first needs the earlier records of the removed sink first", "no space left")
	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	r.run("drain wait --strict --timeout 5m", 0)
	r.wantAllInOrder()
}
