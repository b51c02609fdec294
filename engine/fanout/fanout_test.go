package fanout

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// ledger tracks the acked records and those each consumer received, across all runs.
type ledger struct {
	acked map[string]bool
	got   map[string]map[string]bool // by consumer, then by payload
}

func newLedger() *ledger {
	return &ledger{acked: map[string]bool{}, got: map[string]map[string]bool{}}
}

// run is a log with its consumers.
type run struct {
	t      *testing.T
	log    *wab.Log
	group  *Group
	ledger *ledger
}

// open opens a log with small segments. It returns nil if the disk is down.
func open(t *testing.T, fsys vfs.FS, led *ledger, names ...string) *run {
	t.Helper()
	log, err := wab.Open("", wab.Options{FS: fsys, SegmentBytes: wab.MinSegmentBytes, MinFreeBytes: -1})
	if err != nil {
		return nil
	}
	return &run{t, log, Open(Options{FS: fsys, Log: log, Names: names}), led}
}

func mustOpen(t *testing.T, fsys vfs.FS, led *ledger, names ...string) *run {
	t.Helper()
	r := open(t, fsys, led, names...)
	if r == nil {
		t.Fatal("the log did not open")
	}
	return r
}

func (r *run) close() {
	r.t.Helper()
	if err := r.group.Close(); err != nil {
		r.t.Errorf("close the cursors: %v", err)
	}
	if err := r.log.Close(); err != nil {
		r.t.Errorf("close the log: %v", err)
	}
}

// push appends n records of 4 KiB and adds the acked ones to the ledger.
func (r *run) push(n int) {
	for range n {
		payload := fmt.Appendf(nil, "%04096d", len(r.ledger.acked))
		ticket, err := r.log.Shards()[0].Append(record.Durable, payload)
		if err == nil && ticket.Wait() == nil {
			r.ledger.acked[string(payload)] = true
		}
	}
}

// deliver reads and confirms up to n records as the named consumer, and stores its cursor.
func (r *run) deliver(name string, n int) {
	c := r.group.Consumers(name)[0]
	at, _ := c.Cursor()
	reader := c.NewReader(at)
	defer reader.Close()
	records, err := reader.Next(nil, n, 1<<30, wab.Position{})
	if err != nil {
		return // the disk is down
	}
	if r.ledger.got[name] == nil {
		r.ledger.got[name] = map[string]bool{}
	}
	for i := range records {
		r.ledger.got[name][string(records[i].Payload)] = true
	}
	c.Confirm(reader.Position(), nil)
	_ = c.StoreCursor() // fails if the disk is down
}

// drainAndCheck delivers the remaining records and checks that each consumer got every acked one.
func (r *run) drainAndCheck(names ...string) {
	r.t.Helper()
	for _, name := range names {
		r.deliver(name, 1<<20)
		lost := 0
		for payload := range r.ledger.acked {
			if !r.ledger.got[name][payload] {
				lost++
			}
		}
		if lost > 0 {
			r.t.Errorf("%s did not get %d of %d acked records", name, lost, len(r.ledger.acked))
		}
	}
	if left := r.log.Shards()[0].Stats().BacklogRecords; left != 0 {
		r.t.Errorf("the log keeps %d records that all consumers have", left)
	}
}

// TestCrashAtEveryOperation cuts the power at each disk operation while one consumer is ahead of
// the other and finished segments are being removed.
func TestCrashAtEveryOperation(t *testing.T) {
	for at := 0; ; at++ {
		disk, led := vfstest.NewDisk(), newLedger()
		faults := vfstest.NewInjector(disk)
		faults.Add(vfstest.Fault{Kinds: vfstest.Mutating, At: at, Crash: true})
		if r := open(t, faults, led, "fast", "slow"); r != nil {
			for range 4 {
				r.push(10)
				r.deliver("fast", 10)
				r.deliver("slow", 7)
			}
			_, _ = r.group.Close(), r.log.Close() // they fail if the disk is down
		}
		choice := vfstest.Choice{Keep: vfstest.Keep(at % 3), Seed: uint64(at)}
		r := mustOpen(t, disk.Crash(choice), led, "fast", "slow")
		r.drainAndCheck("fast", "slow")
		r.close()
		if t.Failed() {
			t.Fatalf("power cut at operation %d", at)
		}
		if len(faults.Fired()) == 0 {
			t.Logf("%d operations", at)
			return
		}
	}
}

// After a clean stop a consumer gets no duplicates, however far the other one lags.
func TestEachConsumerResumesAtItsCursor(t *testing.T) {
	disk, led := vfstest.NewDisk(), newLedger()
	r := mustOpen(t, disk, led, "fast", "slow")
	r.push(50)
	r.deliver("fast", 40)
	r.close()
	for range 3 { // each start uses new segments
		r = mustOpen(t, disk, led, "fast", "slow")
		st := r.group.Consumers("fast")[0].Stats()
		if st.BacklogRecords != 10 || st.FoundRecords != 10 {
			t.Errorf("fast has a backlog of %d records and found %d, want 10", st.BacklogRecords, st.FoundRecords)
		}
		if st := r.group.Consumers("slow")[0].Stats(); st.BacklogRecords != 50 || st.FoundRecords != 50 {
			t.Errorf("slow has a backlog of %d records and found %d, want 50", st.BacklogRecords, st.FoundRecords)
		}
		r.close()
	}
	r = mustOpen(t, disk, led, "fast", "slow")
	r.drainAndCheck("fast", "slow")
	r.close()
}

// A new consumer gets every record still pending for another. A consumer that is left out no
// longer retains records.
func TestAddAndRemoveConsumers(t *testing.T) {
	disk, led := vfstest.NewDisk(), newLedger()
	r := mustOpen(t, disk, led, "fast", "slow")
	r.push(50)
	r.deliver("fast", 50)
	r.deliver("slow", 20)
	r.close()

	r = mustOpen(t, disk, led, "fast", "new")
	if got := r.group.Consumers("new")[0].Stats().BacklogRecords; got != 30 {
		t.Errorf("the new consumer has a backlog of %d records, want 30", got)
	}
	r.deliver("new", 30)
	if left := r.log.Shards()[0].Stats().BacklogRecords; left != 0 {
		t.Errorf("the log keeps %d records for a consumer that is gone", left)
	}
	r.close()
}

// Damage to the leading consumer's cursor file causes only duplicates.
func TestDamagedCursorLosesNoRecords(t *testing.T) {
	const name = "shard_00/cursor.fast"
	for _, tc := range []struct {
		name   string
		damage func(*vfstest.Disk) error
	}{
		{"removed", func(d *vfstest.Disk) error { return d.Remove(name) }},
		{"empty", func(d *vfstest.Disk) error { return d.Cut(name, 0) }},
		{"zeros", func(d *vfstest.Disk) error { return d.Overwrite(name, 0, make([]byte, 8192)) }},
		{"one slot", func(d *vfstest.Disk) error { return d.FlipBit(name, 33, 1) }},
	} {
		t.Run(tc.name, func(t *testing.T) {
			disk, led := vfstest.NewDisk(), newLedger()
			r := mustOpen(t, disk, led, "fast", "slow")
			for range 3 {
				r.push(10)
				r.deliver("fast", 10)
			}
			r.close()
			if err := tc.damage(disk); err != nil {
				t.Fatal(err)
			}
			r = mustOpen(t, disk, led, "fast", "slow")
			r.push(10)
			r.drainAndCheck("fast", "slow")
			r.close()
		})
	}
}

// An unreadable cursor file or shard directory is reported and causes only duplicates.
func TestUnreadableCursorLosesNoRecords(t *testing.T) {
	disk, led := vfstest.NewDisk(), newLedger()
	r := mustOpen(t, disk, led, "fast", "slow")
	r.push(20)
	r.deliver("fast", 15)
	r.close()

	log, err := wab.Open("", wab.Options{FS: disk, MinFreeBytes: -1})
	if err != nil {
		t.Fatal(err)
	}
	faults := vfstest.NewInjector(disk)
	faults.Add(vfstest.Fault{Kinds: vfstest.ReadAt, Name: "shard_00/cursor.fast", Err: syscall.EIO, Sticky: true},
		vfstest.Fault{Kinds: vfstest.ReadDir, Err: syscall.EIO})
	failed := 0
	group := Open(Options{
		FS: faults, Log: log, Names: []string{"fast", "slow"},
		Failed: func(string, int, error) { failed++ },
	})
	if got := group.Consumers("fast")[0].Stats().BacklogRecords; got != 20 || failed != 2 {
		t.Errorf("%d records and %d failures, want 20 and 2", got, failed)
	}
	faults.Clear()
	r = &run{t, log, group, led}
	r.drainAndCheck("fast", "slow")
	r.close()
	r = mustOpen(t, disk, led, "fast", "slow")
	r.drainAndCheck("fast", "slow")
	r.close()
}

// TestConsumersSurviveRandomRestarts mixes clean stops and power cuts.
func TestConsumersSurviveRandomRestarts(t *testing.T) {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	disk, led := vfstest.NewDisk(), newLedger()
	names := []string{"one", "two", "three"}
	for range 60 {
		r := mustOpen(t, disk, led, names...)
		for range random.IntN(8) {
			r.push(random.IntN(10))
			r.deliver(names[random.IntN(len(names))], random.IntN(30)+1)
		}
		if random.IntN(2) == 0 {
			r.close()
			continue
		}
		next := disk.Crash(vfstest.Choice{Keep: vfstest.Keep(random.IntN(3)), Seed: random.Uint64()})
		_, _ = r.group.Close(), r.log.Close() // they fail because the disk is down
		disk = next
	}
	r := mustOpen(t, disk, led, names...)
	r.drainAndCheck(names...)
	r.close()
}

// After a kill has left a half-made segment, an idle run waits at a higher number and then gives it up.
// Later records must not hide below it, even if the log cannot read the consumer's cursor.
func TestConsumerWaitsAtASegmentThatIsGone(t *testing.T) {
	for _, unreadable := range []bool{false, true} {
		disk, led := vfstest.NewDisk(), newLedger()
		mustOpen(t, disk, led, "one").close()
		f, err := disk.Create("shard_00/seg_00000009-0123456789abcdef.tmp")
		if err != nil {
			t.Fatal(err)
		}
		_ = f.Close()
		mustOpen(t, disk, led, "one").close()

		faults := vfstest.NewInjector(disk)
		if unreadable {
			faults.Add(vfstest.Fault{Kinds: vfstest.ReadAt, Name: "shard_00/cursor.one", Err: syscall.EIO})
		}
		log, err := wab.Open("", wab.Options{FS: faults, MinFreeBytes: -1, SegmentBytes: wab.MinSegmentBytes})
		if err != nil {
			t.Fatal(err)
		}
		r := &run{t, log, Open(Options{FS: disk, Log: log, Names: []string{"one"}}), led}
		r.push(3)
		r.drainAndCheck("one")
		r.close()
	}
}

// A run that stores no record leaves segment numbers that only a consumer's cursor remembers. Each history
// is a few such runs, which meet a full disk or end at any operation, among some with records.
func TestIdleRunsHideNoLaterRecord(t *testing.T) {
	names := []string{"one", "two"}
	for seed := range uint64(testtier.Size(60, 1000)) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			disk, led := vfstest.NewDisk(), newLedger()
			for range 2 + random.IntN(4) {
				faults := vfstest.NewInjector(disk)
				if random.IntN(2) == 0 {
					faults.Add(vfstest.Fault{Kinds: vfstest.Mutating, At: random.IntN(30), Crash: true})
				}
				r := open(t, faults, led, names...)
				if r != nil {
					r.idle(disk, random)
				}
				if r != nil && random.IntN(2) == 0 {
					_, _ = r.group.Close(), r.log.Close() // they fail if the disk is down
					r = nil
				}
				next := disk.Crash(vfstest.Choice{Keep: vfstest.Keep(random.IntN(3)), Seed: random.Uint64()})
				if r != nil {
					_, _ = r.group.Close(), r.log.Close()
				}
				disk = next
			}
			r := mustOpen(t, disk, led, names...)
			r.push(2)
			r.drainAndCheck(names...)
			r.close()
		})
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
}

// idle lets a few seconds pass, in which the disk may be full for a while, and rarely a record arrives.
func (r *run) idle(disk *vfstest.Disk, random *rand.Rand) {
	if random.IntN(3) == 0 {
		disk.SetFree(0)
		time.Sleep(5 * time.Second)
		disk.SetFree(1 << 30)
	}
	time.Sleep(2 * time.Second)
	if random.IntN(4) == 0 {
		r.push(1)
	}
	for _, name := range r.group.opts.Names[:random.IntN(3)] {
		r.deliver(name, 10)
	}
	time.Sleep(time.Duration(random.IntN(2)) * time.Second)
}

// No new record fits into a full log, so no consumer moves: the space must be freed without that.
func TestRemovingADeadConsumerFreesAFullLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, led := vfstest.NewDisk(), newLedger()
		start := func(names ...string) *run {
			log, err := wab.Open("", wab.Options{FS: disk, MaxBytes: 8 * wab.MinSegmentBytes, MinFreeBytes: -1})
			if err != nil {
				t.Fatal(err)
			}
			return &run{t, log, Open(Options{FS: disk, Log: log, Names: names}), led}
		}
		r := start("live", "dead")
		r.push(200)
		full := len(led.acked)
		r.deliver("live", 200)
		r.close()

		r = start("live")
		defer r.close()
		time.Sleep(time.Minute)
		if r.push(50); full == 200 || len(led.acked) != full+50 {
			t.Errorf("%d of 200 records filled the log, and %d of 50 were acked afterwards", full, len(led.acked)-full)
		}
	})
}

func TestARemovedConsumerFreesTheLogAndStaysAwayAfterAPowerCut(t *testing.T) {
	disk := vfstest.NewDisk()
	r := mustOpen(t, disk, newLedger(), "fast", "slow")
	defer r.close()
	r.push(20)
	r.deliver("fast", 20)
	slow := r.group.Consumers("slow")[0]
	if err := errors.Join(slow.StoreCursor(), disk.SyncDir("shard_00")); err != nil {
		t.Fatal(err)
	}
	r.group.Remove("slow")
	slow.Confirm(slow.Cursor())
	if err := slow.StoreCursor(); err != nil {
		t.Error(err)
	}
	if left := r.log.Shards()[0].Stats().BacklogRecords; left != 0 {
		t.Errorf("the log keeps %d records", left)
	}
	names := slices.Concat(disk.Names(), disk.Image(vfstest.Choice{Keep: vfstest.KeepNone}).Names())
	if slices.Contains(names, "shard_00/cursor.slow") {
		t.Errorf("the files are %v", names)
	}
}
