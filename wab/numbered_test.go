package wab_test

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/storage/quarantine"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// appendLines appends count records of writer 0 from n.First, and waits for them.
func appendLines(s *wab.Shard, n wab.Numbering, d record.Durability, count uint64) (wab.Receipt, error) {
	var batch [][]byte
	for i := range count {
		batch = append(batch, line(0, n.First+i))
	}
	if n.Writer == (wab.Writer{}) {
		n.Writer = scribe(0)
	}
	r, err := s.AppendNumbered(n, 0, d, batch...)
	if err == nil {
		err = r.Wait()
	}
	return r, err
}

func mustAppendLines(t *testing.T, s *wab.Shard, n wab.Numbering, count uint64) wab.Receipt {
	t.Helper()
	r, err := appendLines(s, n, record.Durable, count)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func wantLast(t *testing.T, s *wab.Shard, w wab.Writer, want uint64) {
	t.Helper()
	if got, err := s.LastNumber(w, 0); got != want || err != nil {
		t.Fatalf("LastNumber = %d, %v; want %d", got, err, want)
	}
}

// TestNumberingRules has a case for each row of the table in README.md, "Progress". Token 1 has
// stored records 1 to 5, and each case appends three.
func TestNumberingRules(t *testing.T) {
	for name, c := range map[string]struct {
		claim     uint64
		n         wab.Numbering
		err       error
		repeated  int
		uncertain bool
		last      uint64
	}{
		"next":                     {n: wab.Numbering{Token: 1, First: 6, Resent: true}, last: 8},
		"repeat":                   {n: wab.Numbering{Token: 1, First: 2}, repeated: 3, last: 5},
		"overlap":                  {n: wab.Numbering{Token: 1, First: 4}, repeated: 2, last: 6},
		"gap":                      {n: wab.Numbering{Token: 1, First: 7}, err: wab.ErrOutOfOrder, last: 5},
		"skipped":                  {n: wab.Numbering{Token: 1, First: 7, Oldest: true}, last: 9},
		"resent across a gap":      {n: wab.Numbering{Token: 1, First: 7, Oldest: true, Resent: true}, uncertain: true, last: 9},
		"another instance repeats": {n: wab.Numbering{Token: 2, First: 5, Oldest: true}, err: wab.ErrFenced, last: 5},
		"another instance resumes": {n: wab.Numbering{Token: 2, First: 6, Oldest: true}, last: 8},
		"another one's pipeline":   {n: wab.Numbering{Token: 2, First: 6}, err: wab.ErrOutOfOrder, last: 5},
		"claimed by another":       {claim: 2, n: wab.Numbering{Token: 1, First: 6, Oldest: true}, err: wab.ErrFenced, last: 5},
		"another owner":            {n: wab.Numbering{Writer: wab.NewWriter("tes", "t0"), Token: 1, First: 1}, last: 5},
	} {
		t.Run(name, func(t *testing.T) {
			s := open(t, vfstest.NewDisk()).Shards()[0]
			mustAppendLines(t, s, wab.Numbering{Token: 1, First: 1}, 5)
			if last, err := s.LastNumber(scribe(0), c.claim); last != 5 || err != nil {
				t.Fatalf("LastNumber = %d, %v", last, err)
			}
			r, err := appendLines(s, c.n, record.Durable, 3)
			if !errors.Is(err, c.err) || r.Repeated != c.repeated || r.Uncertain != c.uncertain {
				t.Fatalf("got %+v, %v", r, err)
			}
			wantLast(t, s, scribe(0), c.last)
			want := 5
			if err == nil {
				want += 3 - c.repeated
			}
			if read, _ := ReadAll(s); len(read) != want {
				t.Errorf("the log has %d records, want %d", len(read), want)
			}
		})
	}
}

func TestRepeatWaitsUntilTheFirstCopyIsDurable(t *testing.T) {
	for _, kill := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			disk, _, _, _, s := rig(t)
			if _, err := appendLines(s, wab.Numbering{First: 1}, record.Buffered, 3); err != nil {
				t.Fatal(err)
			}
			if kill {
				disk = disk.Kill()
				inj := vfstest.NewInjector(disk)
				inj.Add(vfstest.Fault{Kinds: vfstest.Truncate, Err: syscall.EIO, Sticky: true}) // no sealing
				s = open(t, inj).Shards()[0]
			}
			if r := mustAppendLines(t, s, wab.Numbering{First: 1}, 3); r.Repeated != 3 {
				t.Fatalf("%d repeated", r.Repeated)
			}
			if read, _, err := Reopen(disk.Image(vfstest.Choice{Keep: vfstest.KeepNone}), crashOptions()); len(
				read,
			) != 3 {
				t.Fatalf("kill %v: %d records survive a power cut after the ack: %v", kill, len(read), err)
			}
		})
	}
}

func TestRecordsAfterAFailedSyncAreStoredAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, inj, _, _, s := rig(t)
		mustAppendLines(t, s, wab.Numbering{First: 1}, 2)
		synctest.Wait()
		inj.Add(vfstest.Fault{Kinds: vfstest.SyncData, Err: syscall.EIO, Drop: true})
		if _, err := appendLines(s, wab.Numbering{First: 3}, record.Durable, 2); !errors.Is(err, wab.ErrRetired) {
			t.Fatal(err)
		}
		if _, err := appendLines(s, wab.Numbering{First: 5}, record.Durable, 2); !errors.Is(err, wab.ErrOutOfOrder) {
			t.Fatalf("after a nack: %v", err)
		}
		synctest.Wait()
		// The page cache still has records 3 and 4, but the next run must not count on them.
		wantLast(t, open(t, disk.Clone()).Shards()[0], scribe(0), 2)
		if r := mustAppendLines(t, s, wab.Numbering{First: 3}, 2); r.Repeated != 0 || !r.Uncertain {
			t.Errorf("resend: %+v", r)
		}
		if st := s.Stats(); st.UncertainRecords != 2 {
			t.Errorf("%d records are counted as uncertain", st.UncertainRecords)
		}
	})
}

func TestTornGroupIsQuarantinedWhole(t *testing.T) {
	if crashOptions().Codec.Packs() {
		t.Skip("packed records cannot be salvaged")
	}
	synctest.Test(t, func(t *testing.T) {
		disk, _, _, _, s := rig(t)
		mustAppendLines(t, s, wab.Numbering{First: 1}, 1)
		for first := uint64(2); first < 8; first += 2 {
			if _, err := appendLines(s, wab.Numbering{First: first}, record.Buffered, 2); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		disk = disk.Image(vfstest.Choice{Keep: vfstest.KeepAll})
		for _, name := range files(t, disk, "shard_00", ".wab") {
			if err := disk.FlipBit(name, segment.HeaderBytes+segment.SectorBytes+100, 0); err != nil {
				t.Fatal(err)
			}
		}
		log := open(t, disk)
		wantLast(t, log.Shards()[0], scribe(0), 1)
		closeLog(t, log)
		var salvaged []string
		reports, _ := quarantine.List(disk)
		for _, r := range reports {
			_, _ = quarantine.Salvage(disk, r, func(p []byte) error {
				salvaged = append(salvaged, label(record.Record{Payload: p}))
				return nil
			})
		}
		if want := []string{"0/2", "0/3", "0/4", "0/5", "0/6", "0/7"}; len(salvaged) < 6 ||
			!slices.Equal(salvaged[:6], want) {
			t.Errorf("salvaged %q", salvaged)
		}
		infos, _ := segfile.List(disk)
		for _, info := range infos {
			_, _ = segfile.Walk(disk, info, func(r *record.Record, d *segfile.Damage) error {
				if d != nil || label(*r) != "0/1" {
					t.Errorf("the sealed segment has %+v, %+v", r, d)
				}
				return nil
			})
		}
	})
}

func TestDamageToSyncedGroupWithProgressCostsOneRecord(t *testing.T) {
	if crashOptions().Codec.Packs() {
		t.Skip("a packed group is lost as a whole")
	}
	whole := vfstest.NewDisk()
	log := open(t, whole)
	mustAppendLines(t, log.Shards()[0], wab.Numbering{First: 1}, 3)
	closeLog(t, log)
	name := segments(t, whole)[len(segments(t, whole))-1]
	for at := int64(0); at < 700; at += int64(stride()) {
		disk := whole.Clone()
		if err := disk.FlipBit(name, segment.HeaderBytes+at, uint(at%8)); err != nil {
			t.Fatal(err)
		}
		if read, stats, err := Reopen(disk, crashOptions()); len(read) < 2 || int64(len(read))+stats[0].Lost != 3 {
			t.Fatalf("byte %d: %d records, %d lost, %v", at, len(read), stats[0].Lost, err)
		}
	}
}

func TestProgressOutlivesItsSegmentsInFewFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, _, log, l, s := rig(t)
		for w := range 100 {
			mustAppendLines(t, s, wab.Numbering{Writer: scribe(w), First: 1}, 2)
			if err := s.Seal(); err != nil {
				t.Fatal(err)
			}
			drain(t, l, s)
			advance(time.Second)
		}
		closeLog(t, log)
		if left, saved := segments(t, disk), files(t, disk, "progress", ""); len(left) > 0 || len(saved) > 64 {
			t.Fatalf("%d segments, %d progress files", len(left), len(saved))
		}
		s = open(t, disk).Shards()[0]
		for w := range 100 {
			wantLast(t, s, scribe(w), 2)
		}
	})
}

func TestLostProgressCausesOnlyDuplicates(t *testing.T) {
	disk, l := vfstest.NewDisk(), NewLedger()
	log := open(t, disk)
	mustAppendLines(t, log.Shards()[0], wab.Numbering{First: 1}, 5)
	drain(t, l, log.Shards()[0])
	closeLog(t, log)
	for _, name := range files(t, disk, "progress", "") {
		if err := disk.FlipBit(name, 20, 0); err != nil {
			t.Fatal(err)
		}
	}
	s := open(t, disk).Shards()[0]
	if faults := s.Stats().Faults; len(faults) != 1 || faults[0].Step != "progress" {
		t.Errorf("faults: %v", faults)
	}
	if r := mustAppendLines(t, s, wab.Numbering{First: 4, Oldest: true, Resent: true}, 2); r.Repeated != 0 ||
		!r.Uncertain {
		t.Errorf("resend: %+v", r)
	}
}

func TestWritersAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		opts := crashOptions()
		opts.FS, opts.MaxWriters, opts.WriterIdleTime = vfstest.NewDisk(), 10, time.Hour
		log, err := wab.Open("", opts)
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		s, file := log.Shards()[0], wab.NewWriter("files", "a")
		mustAppendLines(t, s, wab.Numbering{Writer: file, First: 1, Value: "offset 7"}, 1)
		mustAppendLines(t, s, wab.Numbering{First: 1}, 1)
		for i := range 50 {
			mustAppendLines(t, s, wab.Numbering{Writer: wab.NewWriter("greedy", fmt.Sprint(i)), First: 1}, 1)
		}
		wantLast(t, s, scribe(0), 1)
		wantLast(t, s, wab.NewWriter("greedy", "40"), 0)
		wantLast(t, s, wab.NewWriter("greedy", "41"), 1)
		if known, displaced := log.Writers(); known != 11 || displaced != 41 {
			t.Errorf("%d writers, %d displaced", known, displaced)
		}
		advance(61 * time.Minute)
		wantLast(t, s, scribe(0), 0)
		if got := s.Progress("files"); !slices.Equal(
			got,
			[]wab.Progress{{Writer: file, Number: 1, Value: "offset 7"}},
		) {
			t.Errorf("Progress = %v", got)
		}
	})
}

func TestProgressWithoutRecordsSurvivesACrash(t *testing.T) {
	disk := vfstest.NewDisk()
	log := open(t, disk)
	a, b := wab.NewWriter("files", "a"), wab.NewWriter("files", "b")
	for _, w := range []wab.Writer{a, b} {
		mustAppendLines(t, log.Shards()[0], wab.Numbering{Writer: w, First: 1, Value: "old"}, 1)
	}
	want := wab.Progress{Writer: a, Number: 1, Value: "new"}
	if err := log.Shards()[0].SetProgress(want, wab.Progress{Writer: b}); err != nil {
		t.Fatal(err)
	}
	got := open(t, disk.Image(vfstest.Choice{Keep: vfstest.KeepNone})).Shards()[0].Progress("files")
	if !slices.Equal(got, []wab.Progress{want}) {
		t.Errorf("Progress = %v", got)
	}
}

func TestManyWritersCostLittle(t *testing.T) {
	testtier.Full(t)
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	log, err := wab.Open(t.TempDir(), wab.Options{MinFreeBytes: -1})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	s := log.Shards()[0]
	commit := func(from, to int, first uint64) (written int64) {
		used := log.UsedBytes()
		var r wab.Receipt
		for w := from; w < to; w++ {
			if r, err = s.AppendNumbered(wab.Numbering{Writer: scribe(w), First: first}, 0, record.Durable, []byte("r")); err != nil {
				t.Fatal(err)
			}
		}
		if err := r.Wait(); err != nil {
			t.Fatal(err)
		}
		return log.UsedBytes() - used
	}
	commit(0, 10, 1)
	few, before := commit(0, 10, 2), heap()
	for w := 10; w < 100_000; w += 990 { // about as many at once as can be connected
		commit(w, min(w+990, 100_000), 1)
	}
	commit(0, 10, 3) // aligns the next group as before
	syncs := s.Stats().Syncs
	many, memory := commit(0, 10, 4), heap()-before
	t.Logf("100,000 writers: %.1f MiB; a commit writes %d bytes, and %d with ten", float64(memory)/(1<<20), many, few)
	if known, _ := log.Writers(); known != 100_000 || many != few || memory > 32<<20 || s.Stats().Syncs != syncs+1 {
		t.Errorf("%d writers, %d syncs", known, s.Stats().Syncs-syncs)
	}
}

// Nothing proves that the last sync before a crash succeeded. So its records count as stored only
// once their segment has been copied, which needs space.
func TestARestartOnAFullDiskDuplicatesOnlyTheLastSync(t *testing.T) {
	for name, c := range map[string]struct {
		free      int64
		stored    []string
		uncertain uint64
	}{
		"space": {vfstest.DiskBytes, []string{"0/1", "0/2", "0/3", "0/4"}, 0},
		"full":  {0, []string{"0/1", "0/2", "0/3", "0/4", "0/3", "0/4"}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk, _, _, _, s := rig(t)
				mustAppendLines(t, s, wab.Numbering{First: 1}, 2)
				mustAppendLines(t, s, wab.Numbering{First: 3}, 2)
				synctest.Wait()

				disk = disk.Kill()
				disk.SetFree(c.free)
				s = open(t, disk).Shards()[0]
				synctest.Wait()
				disk.SetFree(vfstest.DiskBytes)
				advance(wab.Defaults().RetryInterval)

				r := mustAppendLines(t, s, wab.Numbering{First: 1, Oldest: true, Resent: true}, 4)
				if got := s.Stats().UncertainRecords; got != c.uncertain || r.Uncertain != (c.uncertain > 0) {
					t.Errorf("%d records are counted as uncertain, want %d; receipt %+v", got, c.uncertain, r)
				}
				read, _, err := Reopen(disk.Image(vfstest.Choice{Keep: vfstest.KeepNone}), crashOptions())
				var stored []string
				for _, rec := range read {
					stored = append(stored, label(rec))
				}
				if err != nil || !slices.Equal(stored, c.stored) {
					t.Errorf("the log has %v, want %v: %v", stored, c.stored, err)
				}
			})
		})
	}
}

func TestEveryResendAfterAFailedSyncIsCountedAsUncertain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, faults, _, _, s := rig(t)
		mustAppendLines(t, s, wab.Numbering{First: 1}, 2)
		synctest.Wait()
		faults.Add(vfstest.Fault{Kinds: vfstest.SyncData, Err: syscall.EIO})
		r, err := s.AppendNumbered(wab.Numbering{Writer: scribe(0), First: 3}, 0, record.Durable,
			line(0, 3), line(0, 4), line(0, 5))
		if err != nil || r.Wait() == nil {
			t.Fatalf("the append returned %v; want only its sync to fail", err)
		}
		advance(time.Second)

		for number := uint64(3); number <= 6; number++ {
			wasWritten := number <= 5
			r := mustAppendLines(t, s, wab.Numbering{First: number, Resent: wasWritten}, 1)
			if r.Uncertain != wasWritten {
				t.Errorf("record %d: uncertain is %v, want %v", number, r.Uncertain, wasWritten)
			}
		}
		if got := s.Stats().UncertainRecords; got != 3 {
			t.Errorf("%d records are counted as uncertain, want 3", got)
		}
	})
}
