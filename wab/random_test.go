package wab_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/weir-agent/weir/internal/storage/chain"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// tally accumulates statistics across random programs.
type tally struct {
	points, kills, programs   atomic.Int64
	acked, confirmed          atomic.Int64
	lost, duplicated, damaged atomic.Int64
	flips, worstFlip          atomic.Int64 // bits flipped; most records lost to one flip
	mu                        sync.Mutex
	faults                    map[string]int // fired, by kind
}

func (ta *tally) fired(list []vfstest.Firing) {
	ta.mu.Lock()
	defer ta.mu.Unlock()
	if ta.faults == nil {
		ta.faults = map[string]int{}
	}
	for _, f := range list {
		kind := "crash"
		switch {
		case f.Fault.Drop:
			kind = "dropped pages"
		case f.Fault.Short > 0:
			kind = "short write"
		case f.Fault.Late:
			kind = "late error"
		case f.Fault.Err != nil:
			kind = f.Fault.Err.Error()
		}
		ta.faults[kind]++
	}
}

// simulation is a random program's log, disk and ledger. All its choices come from pick and
// pickReadFault, which return a number below n.
type simulation struct {
	pick         func(n int, what string) int
	fatal        func(format string, args ...any)
	tally        *tally
	trace        []string
	damagedFiles map[string]bool // damaged files, keyed by stemOf

	disk       *vfstest.Disk
	inj        *vfstest.Injector
	log        *wab.Log
	l          *Ledger
	opts       wab.Options
	imageCount int // number of images to check after each crash
	// pickReadFault chooses the reads that fail during Open. It is separate from pick so that the
	// saved seeds still produce the same programs.
	pickReadFault func(n int) int
}

func newSimulation(pick func(int, string) int, pickReadFault func(int) int, fatal func(string, ...any), ta *tally,
	imageCount int,
) *simulation {
	w := &simulation{
		pick: pick, fatal: fatal, tally: ta, damagedFiles: map[string]bool{}, disk: vfstest.NewDisk(),
		l: NewLedger(), opts: crashOptions(), imageCount: imageCount, pickReadFault: pickReadFault,
	}
	w.opts.GroupRecords, w.opts.GroupBytes = 1+pick(40, "group records"), int64(1+pick(20_000, "group bytes"))
	w.open()
	return w
}

func (w *simulation) tracef(format string, args ...any) {
	w.trace = append(w.trace, fmt.Sprintf(format, args...))
}

func (w *simulation) fail(format string, args ...any) {
	w.fatal("%s\n%s\n%v", fmt.Sprintf(format, args...), strings.Join(w.trace, "\n"), w.disk.Names())
}

func (w *simulation) open() {
	w.inj = vfstest.NewInjector(w.disk)
	w.opts.FS = w.inj
	failReads := w.pickReadFault(3) == 0
	if failReads {
		f := vfstest.Fault{Kinds: vfstest.ReadAt, At: 1 + w.pickReadFault(5), Err: syscall.EIO, Sticky: true}
		if w.pickReadFault(2) == 0 {
			f.Kinds, f.Err = f.Kinds|vfstest.OpenRead, syscall.EMFILE
		}
		if w.pickReadFault(3) > 0 {
			f.Name = "shard_0?/seg_*"
		}
		w.tracef("fault during Open %+v", f)
		w.inj.Add(f)
	}
	log, err := wab.Open("", w.opts)
	if err != nil {
		w.fail("open: %v", err)
	}
	w.log = log
	if failReads {
		_ = w.l.Push(log.Writable()[0], record.Durable, w.l.Payload(100)) // the ledger records the outcome
		advance(time.Duration(w.pickReadFault(300)) * time.Second)
		w.tally.fired(w.inj.Fired())
		w.inj.Clear()
		advance(5 * time.Second)
	}
}

// stop closes the log. It ignores injected errors; the ledger detects any loss.
func (w *simulation) stop() {
	w.tally.fired(w.inj.Fired())
	_ = w.log.Close()
}

// step performs one random action.
func (w *simulation) step() {
	switch k := w.pick(20, "step"); {
	case k < 7:
		w.append()
	case k < 9:
		w.appendConcurrently()
	case k < 11:
		d := []time.Duration{time.Millisecond, 250 * time.Millisecond, 2 * time.Second}[w.pick(3, "pause")]
		w.tracef("pause %v", d)
		advance(d)
	case k < 13:
		w.confirm()
	case k < 15:
		w.fault()
	case k < 16:
		w.tracef("faults end")
		w.tally.fired(w.inj.Fired())
		w.inj.Clear()
		w.disk.SetFree(vfstest.DiskBytes)
	case k < 17:
		w.crash()
	case k < 18:
		w.tracef("kill")
		w.tally.kills.Add(1)
		w.restart(w.disk.Kill(), false, damageDone{})
	case k < 19:
		w.reopen()
	default:
		w.damage()
	}
}

func (w *simulation) tier() record.Durability {
	return []record.Durability{record.Durable, record.Durable, record.Buffered}[w.pick(3, "tier")]
}

func (w *simulation) size() int {
	if w.pick(150, "large") == 0 {
		return 1 + w.pick(90_000, "size")
	}
	return 1 + w.pick(1+w.pick(3000, "bound"), "size")
}

func (w *simulation) payloads() (batch [][]byte) {
	for range 1 + w.pick(1+w.pick(6, "batch bound"), "batch") {
		batch = append(batch, w.l.Payload(w.size()))
	}
	return batch
}

func (w *simulation) shard() *wab.Shard {
	return w.log.Writable()[w.pick(len(w.log.Writable()), "shard")]
}

func (w *simulation) append() {
	tier, s, batch := w.tier(), w.shard(), w.payloads()
	err := w.l.Push(s, tier, batch...)
	w.tracef("append %d records, %v: %v", len(batch), tier, err)
}

func (w *simulation) appendConcurrently() {
	var wg sync.WaitGroup
	n := 2 + w.pick(3, "producers")
	for range n {
		s := w.shard()
		var batches [3][][]byte
		var tiers [3]record.Durability
		for i := range batches {
			batches[i], tiers[i] = w.payloads(), w.tier()
		}
		wg.Go(func() {
			for i := range batches {
				_ = w.l.Push(s, tiers[i], batches[i]...) // the ledger records the outcome
			}
		})
	}
	wg.Wait()
	w.tracef("%d concurrent producers", n)
}

func (w *simulation) confirm() {
	shards := w.log.Shards()
	s := shards[w.pick(len(shards), "shard")]
	from, _ := s.Cursor()
	r := s.NewReader(from)
	read, err := r.Next(nil, 1+w.pick(30, "records"), 1<<20, wab.Position{})
	if err == nil {
		w.l.Confirm(read)
		s.Confirm(r.Position(), nil)
		w.tally.confirmed.Add(int64(len(read)))
	}
	_ = r.Close()
	w.tracef("confirm %d records of shard %d up to %v: %v", len(read), s.Stats().Shard, r.Position(), err)
}

func (w *simulation) fault() {
	f := vfstest.Fault{Kinds: vfstest.Mutating, At: 1 + w.pick(12, "at"), Err: syscall.EIO}
	switch w.pick(8, "fault") {
	case 0:
		f.Kinds, f.Drop = vfstest.SyncData, true
	case 1:
		f.Kinds, f.Short, f.Err = vfstest.WriteAt, 1+w.pick(600, "short"), syscall.ENOSPC
	case 2:
		f.Late = true
	case 3:
		f.Err, f.Sticky = syscall.EROFS, true
	case 4:
		f.Kinds, f.Err = vfstest.Create|vfstest.Open|vfstest.OpenRead, syscall.EMFILE
	case 5:
		f.Kinds = vfstest.SyncData | vfstest.SyncDir
	case 6:
		free := int64(w.pick(200_000, "free"))
		w.tracef("%d bytes are free", free)
		w.disk.SetFree(free)
		return
	}
	w.tracef("fault %+v", f)
	w.inj.Add(f)
}

// choice picks one of the images of a power cut.
func (w *simulation) choice(seed uint64) vfstest.Choice {
	c := vfstest.Choice{Seed: seed, Garbage: seed%3 == 0, BothNames: seed%5 == 0}
	switch seed % 16 {
	case 0:
		c.Keep = vfstest.KeepNone
	case 1:
		c.Keep = vfstest.KeepAll
	}
	return c
}

// crash cuts the power now or a few operations later, checks many of the possible images, and
// continues with one.
func (w *simulation) crash() {
	if n := w.pick(20, "operations"); n > 0 {
		w.inj.Clear()
		w.inj.Add(vfstest.Fault{Kinds: vfstest.Mutating, At: n, Crash: true})
		for range 4 {
			w.append()
			w.confirm()
		}
	}
	w.disk.Halt()
	seed := uint64(w.pick(1<<30, "image"))
	w.tracef("crash, image %d", seed)
	for i := range w.imageCount {
		c := w.choice(seed + 1 + uint64(i))
		image := w.disk.Image(c)
		image.SetFree(vfstest.DiskBytes)
		read, _, err := Recover(image, w.opts)
		w.tally.points.Add(1)
		w.check(read, nil, err, true, damageDone{}, fmt.Sprintf("image %+v", c))
	}
	w.tally.points.Add(1)
	w.restart(w.disk.Image(w.choice(seed)), true, damageDone{})
}

// restart reopens the log on disk and checks it.
func (w *simulation) restart(disk *vfstest.Disk, powerCut bool, done damageDone) {
	w.stop()
	disk.SetFree(vfstest.DiskBytes)
	w.disk = disk
	w.open()
	var read []record.Record
	var stats []wab.Stats
	for _, s := range w.log.Shards() {
		rs, err := ReadAll(s)
		if err != nil {
			w.fail("read: %v", err)
		}
		read = append(read, rs...)
		stats = append(stats, s.Stats())
	}
	w.check(read, stats, nil, powerCut, done, "restart")
	w.l.ForgetMissing(read)
	if w.pick(2, "go on from the end") == 0 { // keep the backlog small, so that images stay cheap
		w.l.Confirm(read)
		for _, s := range w.log.Shards() {
			s.Confirm(s.Stats().Appended, nil)
		}
		advance(time.Second)
	}
}

// damageDone describes injected damage and the loss it may cause.
type damageDone struct {
	kind string // empty if there is no damage
	cost int    // maximum number of lost records
}

func (w *simulation) check(read []record.Record, stats []wab.Stats, err error, powerCut bool, done damageDone,
	what string,
) {
	if err != nil {
		w.fail("%s: %v", what, err)
	}
	loss, err := w.l.Check(read, powerCut)
	if err != nil {
		w.fail("%s: %v", what, err)
	}
	w.tally.duplicated.Add(int64(loss.Redelivered))
	if done.kind == "" && loss.Missing > 0 {
		w.tally.lost.Add(int64(loss.Missing))
		w.fail("%s: %d records are lost: %s", what, loss.Missing, loss.First)
	}
	if done.kind == "" {
		return
	}
	w.tally.damaged.Add(int64(loss.Missing))
	counted := int64(0)
	for i := range stats {
		counted += stats[i].Lost
	}
	if loss.Missing > done.cost {
		w.fail("%s: %s costs %d records, want at most %d: %s", what, done.kind, loss.Missing, done.cost, loss.First)
	}
	if strings.HasPrefix(done.kind, "flip") {
		w.tally.flips.Add(1)
	}
	if done.kind == "flip" {
		for worstFlip := w.tally.worstFlip.Load(); int64(loss.Missing) > worstFlip &&
			!w.tally.worstFlip.CompareAndSwap(worstFlip, int64(loss.Missing)); {
			worstFlip = w.tally.worstFlip.Load()
		}
		if counted < int64(loss.Missing) && !w.mayBeTorn() {
			w.fail("%s: a flipped bit costs %d records, but %d are counted", what, loss.Missing, counted)
		}
	}
}

// mayBeTorn reports whether any damage was reported as a possible torn write. The log cannot tell
// whether such damage lost an acked record.
func (w *simulation) mayBeTorn() bool {
	return slices.ContainsFunc(w.disk.Names(), func(name string) bool {
		report, err := w.disk.Bytes(name)
		return err == nil && strings.HasSuffix(name, ".json") && bytes.Contains(report, []byte("a torn write"))
	})
}

// reopen closes the log and opens it with different options.
func (w *simulation) reopen() {
	w.inj.Clear()
	w.disk.SetFree(vfstest.DiskBytes)
	w.opts.Shards = 1 + w.pick(3, "shards")
	w.opts.SegmentBytes = int64(1+w.pick(3, "segment size")) * 64 << 10
	w.opts.MaxBytes = int64(2+w.pick(60, "cap")) << 20
	w.tracef("close, open with %d shards, segments of %d, cap %d", w.opts.Shards, w.opts.SegmentBytes, w.opts.MaxBytes)
	w.restart(w.disk, false, damageDone{})
}

// damage closes the log or cuts the power, and then damages a segment or the cursor.
func (w *simulation) damage() {
	var disk *vfstest.Disk
	advance(time.Millisecond) // after a lost cursor, segment numbers restart from the clock
	powerCut := w.pick(2, "power cut") == 0
	if powerCut {
		disk = w.disk.Crash(vfstest.Choice{Keep: vfstest.KeepNone})
		disk.SetFree(vfstest.DiskBytes)
		// Check the power cut on its own, so that its losses are not blamed on the damage.
		read, _, err := Recover(disk.Clone(), w.opts)
		w.tally.points.Add(1)
		w.check(read, nil, err, true, damageDone{}, "power cut before damage")
	} else {
		w.stop()
		disk = w.disk.Clone()
	}
	var names []string
	for _, name := range disk.Names() {
		if strings.Contains(name, "/"+chain.Prefix) { // a broken chain is reported and never repaired
			continue
		}
		if b, err := disk.Bytes(name); err == nil && len(b) > 0 && strings.HasPrefix(name, "shard_") {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		w.restart(disk, powerCut, damageDone{})
		return
	}
	name := names[w.pick(len(names), "file")]
	b, _ := disk.Bytes(name) // it was read a moment ago
	used := max(1, len(bytes.TrimRight(b, "\x00")))
	at := w.pick(used, "offset")
	var done damageDone
	var err error
	switch w.pick(4, "damage") {
	case 0, 1:
		done = damageDone{"flip", 1}
		// A second fault in the same group can lose the whole group.
		if w.damagedFiles[stemOf(name)] || reported(disk, name) {
			done = damageDone{"another flip", 1 << 20}
		}
		if w.opts.Codec.Packs() || w.opts.WideSources { // a packed group is lost whole, like a last one in version 3
			done = damageDone{"flip in a packed group", 1 << 20}
		}
		err = disk.FlipBit(name, int64(at), uint(w.pick(8, "bit")))
	case 2:
		done = damageDone{"zero sector", 1 << 20}
		err = disk.ZeroSector(name, int64(at))
	case 3:
		done = damageDone{"cut", 1 << 20}
		err = disk.Cut(name, int64(at))
	}
	w.damagedFiles[stemOf(name)] = true
	w.tracef("damage: %s of %s at %d (%v), power cut: %v", done.kind, name, at, err, powerCut)
	w.restart(disk, powerCut, done)
}

// reported reports whether the quarantine has an entry for a file, such as a torn group.
func reported(disk *vfstest.Disk, name string) bool {
	report := "quarantine/" + strings.ReplaceAll(stemOf(name), "/", "-") + "-"
	return slices.ContainsFunc(disk.Names(), func(n string) bool { return strings.HasPrefix(n, report) })
}

// stemOf returns a path without its suffix, which changes when a segment is sealed.
func stemOf(name string) string {
	stem, _, _ := strings.Cut(name, ".")
	return stem
}

// end restarts and checks the log one last time.
func (w *simulation) end() {
	w.inj.Clear()
	w.tracef("end")
	w.restart(w.disk, false, damageDone{})
	w.stop()
	acked := int64(w.l.Acked())
	w.tally.acked.Add(acked)
	w.tally.programs.Add(1)
}

// TestRandomPrograms lets rapid find and shrink programs that break the ledger.
func TestRandomPrograms(t *testing.T) {
	var ta tally
	rapid.Check(t, func(rt *rapid.T) {
		// rapid uses panics for control flow, and the bubble runs on another goroutine, so forward
		// them to this one.
		var thrown any
		synctest.Test(t, func(*testing.T) {
			var w *simulation
			defer func() {
				thrown = recover()
				if w != nil && w.log != nil {
					_ = w.log.Close()
				}
			}()
			pick := func(n int, what string) int { return rapid.IntRange(0, n-1).Draw(rt, what) }
			pickReadFault := func(n int) int { return pick(n, "failing reads") }
			w = newSimulation(pick, pickReadFault, func(format string,
				args ...any,
			) {
				panic(violation(fmt.Sprintf(format, args...)))
			}, &ta, 3)
			for range rapid.IntRange(1, 60/stride()+10).Draw(rt, "steps") {
				w.step()
			}
			w.end()
		})
		if what, ok := thrown.(violation); ok {
			rt.Fatal(string(what))
		} else if thrown != nil {
			panic(thrown)
		}
	})
}

// violation describes how a program violated the ledger.
type violation string

// runSeed runs the program of one seed.
func runSeed(t *testing.T, seed uint64, ta *tally, imageCount int) {
	synctest.Test(t, func(t *testing.T) {
		rng := rand.New(rand.NewPCG(seed, 0))
		fatal := func(format string, args ...any) { t.Fatalf("seed %d: "+format, append([]any{seed}, args...)...) }
		reads := rand.New(rand.NewPCG(seed, 1))
		w := newSimulation(func(n int, _ string) int { return rng.IntN(n) }, reads.IntN, fatal, ta, imageCount)
		defer func() { _ = w.log.Close() }()
		for range 60 {
			w.step()
		}
		w.end()
	})
}

// TestSeeds replays the programs that once found a bug. Each file is named after its bug.
func TestSeeds(t *testing.T) {
	names, err := filepath.Glob("testdata/seeds/*")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		t.Run(filepath.Base(name), func(t *testing.T) {
			b, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			for field := range strings.FieldsSeq(string(b)) {
				seed, err := strconv.ParseUint(field, 10, 64)
				if err != nil {
					t.Fatal(err)
				}
				runSeed(t, seed, new(tally), 20)
			}
		})
	}
}

// TestRandomCrashes runs random programs until CRASH_POINTS disk images have been recovered and
// checked against the ledger. CRASH_SEED sets the first seed.
func TestRandomCrashes(t *testing.T) {
	want, seed := int64(2000/stride()), uint64(1)
	if v := os.Getenv("CRASH_POINTS"); v != "" {
		n, err := strconv.ParseInt(v, 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		want = n
	}
	if v := os.Getenv("CRASH_SEED"); v != "" {
		n, err := strconv.ParseUint(v, 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		seed = n
	}
	var ta tally
	var next atomic.Uint64
	next.Store(seed)
	began := time.Now()
	t.Run("programs", func(t *testing.T) {
		for worker := range 2 {
			t.Run(fmt.Sprint(worker), func(t *testing.T) {
				t.Parallel()
				for ta.points.Load() < want && !t.Failed() {
					runSeed(t, next.Add(1)-1, &ta, 40)
				}
			})
		}
	})
	faults := 0
	for _, n := range ta.faults {
		faults += n
	}
	t.Logf("seeds %d to %d: %d programs, %.0f points/s", seed, next.Load()-1, ta.programs.Load(),
		float64(ta.points.Load())/time.Since(began).Seconds())
	t.Logf("crash points %d, kills %d, faults %v", ta.points.Load(), ta.kills.Load(), ta.faults)
	t.Logf("acked %d, confirmed %d, lost %d, duplicated (in all images) %d, lost to damage %d, bits flipped %d, "+
		"most records lost to one flip %d",
		ta.acked.Load(), ta.confirmed.Load(), ta.lost.Load(), ta.duplicated.Load(), ta.damaged.Load(),
		ta.flips.Load(), ta.worstFlip.Load())
	if !t.Failed() && (ta.acked.Load() < want/4 || int64(faults) < want/100 || ta.kills.Load() < want/400 ||
		ta.flips.Load() < want/400) {
		t.Error("insufficient coverage")
	}
	if ta.worstFlip.Load() > 1 || ta.lost.Load() > 0 {
		t.Error("records were lost")
	}
}
