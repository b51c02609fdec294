package wab_test

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/storage/chain"
	"github.com/weir-agent/weir/internal/storage/lineage"
	"github.com/weir-agent/weir/internal/storage/quarantine"
	"github.com/weir-agent/weir/internal/storage/segfile"
	positions "github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// mergeHistory runs logs on several disks, and knows the records that none of them has confirmed.
type mergeHistory struct {
	t      *testing.T
	random *rand.Rand
	owed   map[record.ID]bool
	// repeats counts the deliveries of records that were not owed.
	repeats int
	// during is called with the disk of a log that is running, and after with that of one that has ended.
	during, after func(*vfstest.Disk)
}

func newMergeHistory(t *testing.T, seed int) *mergeHistory {
	ignore := func(*vfstest.Disk) {}
	return &mergeHistory{
		t: t, random: rand.New(rand.NewPCG(uint64(seed), 1)), owed: map[record.ID]bool{}, during: ignore, after: ignore,
	}
}

func (h *mergeHistory) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *mergeHistory) push(s *wab.Shard, records int) {
	for range records {
		payload := bytes.Repeat(fmt.Appendf(nil, "%016x", h.random.Uint64()), 400)
		ticket, err := s.Append(record.Durable, payload)
		h.must(err)
		h.must(ticket.Wait())
		address, index := ticket.Coordinate(0)
		h.owed[record.ComputeID(address, index, payload)] = true
	}
}

func (h *mergeHistory) receive(_ int, records []record.Record) error {
	for _, r := range records {
		id := record.ComputeID(r.Segment, r.Index, r.Payload)
		if !h.owed[id] {
			h.repeats++
		}
		delete(h.owed, id)
	}
	return nil
}

// read returns up to that many records, and the position after them.
func (h *mergeHistory) read(s *wab.Shard, from wab.Position, records int) ([]record.Record, wab.Position) {
	reader := s.NewReader(from)
	read, err := reader.Next(nil, records, 1<<30, wab.Position{})
	h.must(err)
	end := reader.Position()
	h.must(reader.Close())
	return read, end
}

// deliver receives the records that are in no finished range, as the drain does.
func (h *mergeHistory) deliver(s *wab.Shard, records []record.Record) {
	finished := positions.Ranges(s.Finished())
	for _, r := range records {
		name, _ := segfile.ParseName(path.Base(r.Segment))
		if !finished.Has(wab.Position{Segment: name.Number, Index: r.Index}) {
			h.must(h.receive(0, []record.Record{r}))
		}
	}
}

func (h *mergeHistory) confirm(s *wab.Shard, records int) {
	from, _ := s.Cursor()
	read, end := h.read(s, from, records)
	h.deliver(s, read)
	s.ConfirmRanges(end, nil, s.Finished())
}

// finishAhead delivers records out of turn, as order keys and fresh_first do.
func (h *mergeHistory) finishAhead(s *wab.Shard) {
	at, _ := s.Cursor()
	_, from := h.read(s, at, 1+h.random.IntN(10))
	read, to := h.read(s, from, 1+h.random.IntN(60))
	if len(read) > 0 {
		h.deliver(s, read)
		s.ConfirmRanges(at, nil, positions.Union(s.Finished(), positions.Ranges{{From: from, To: to}}))
	}
}

// use runs a log on disk a few times, and returns what the last stop or kill leaves.
func (h *mergeHistory) use(disk *vfstest.Disk) *vfstest.Disk {
	for range 1 + h.random.IntN(3) {
		opts := crashOptions()
		opts.FS = disk
		opts.Shards = 1 + h.random.IntN(2)
		opts.Retention = []time.Duration{0, 0, time.Hour}[h.random.IntN(3)]
		log, err := wab.Open("", opts)
		h.must(err)
		for _, s := range log.Writable() {
			h.push(s, h.random.IntN(20))
			synctest.Wait()
			h.during(disk)
			h.push(s, h.random.IntN(20))
			if h.random.IntN(3) > 0 {
				h.confirm(s, 1+h.random.IntN(80))
			}
			if h.random.IntN(2) == 0 {
				h.finishAhead(s)
			}
		}
		advance(time.Duration(h.random.IntN(3)) * time.Second)
		if h.random.IntN(3) == 0 {
			disk = disk.Kill()
		}
		_ = log.Close() // it fails after a kill
		h.after(disk)
	}
	if kept := files(h.t, disk, quarantine.Dir, ".segment"); len(kept) > 0 {
		h.t.Fatalf("the log took its own segments for foreign ones: %q", kept)
	}
	return disk
}

// copyOver is like cp -a. It replaces an existing file only if replaces says so.
func (h *mergeHistory) copyOver(from, to *vfstest.Disk, replaces func() bool) {
	for _, name := range from.Names() {
		content, err := from.Bytes(name)
		if err != nil || exists(to, name) && !replaces() { // a directory has no bytes
			continue
		}
		if dir := path.Dir(name); dir != "." {
			if err := vfs.MkdirDurable(to, dir); !errors.Is(err, fs.ErrExist) {
				h.must(err)
			}
		}
		h.must(vfs.RemoveAny(to, name))
		put(h.t, to, name, content)
	}
}

// closeMerged closes a log whose hash chain may consist of files from two directories. The log is right to report that
// as a broken chain, and must keep every record all the same.
func (h *mergeHistory) closeMerged(log *wab.Log) {
	h.t.Helper()
	err := log.Close()
	if _, chainIsBroken := errors.AsType[*chain.BrokenError](err); !chainIsBroken {
		h.must(err)
	}
}

// wantEverything lets the log remove what it takes for confirmed, and then expects every owed record.
func (h *mergeHistory) wantEverything(disk *vfstest.Disk) {
	h.t.Helper()
	before := strings.Join(disk.Names(), "\n")
	h.closeMerged(open(h.t, disk))
	log := open(h.t, disk)
	for _, s := range log.Shards() {
		h.confirm(s, 1<<20)
	}
	_, err := quarantine.Reclaim(disk, crashOptions().Codec, h.receive)
	h.must(err)
	h.closeMerged(log)
	if len(h.owed) > 0 {
		h.t.Fatalf("%d records are lost from\n%s", len(h.owed), before)
	}
	if kept := files(h.t, disk, quarantine.Dir, ".segment"); len(kept) > 0 {
		h.t.Fatalf("%q are left in the quarantine", kept)
	}
}

func TestMergesAndRestoresLoseNoRecord(t *testing.T) {
	for seed := range testtier.Size(60, 1000) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newMergeHistory(t, seed)
				from := h.use(vfstest.NewDisk())
				var to *vfstest.Disk
				switch seed % 3 {
				case 0: // unrelated directories
					to = h.use(vfstest.NewDisk())
				case 1: // a directory and its older backup
					to = h.use(from.Clone())
				case 2: // two copies that both went on
					to = h.use(from.Clone())
					from = h.use(from)
				}
				if h.random.IntN(2) == 0 {
					from, to = to, from
				}
				share := h.random.IntN(3) // it replaces no file, some or all
				h.copyOver(from, to, func() bool { return h.random.IntN(2) < share })
				h.wantEverything(to)
			})
		})
	}
}

// collect copies every file of disk to backup and deletes none there, like rsync without --delete.
func (h *mergeHistory) collect(disk, backup *vfstest.Disk) {
	h.copyOver(disk, backup, func() bool { return true })
}

// wantNoRepeat expects the owed records of a backup, and nothing else.
func (h *mergeHistory) wantNoRepeat(backup *vfstest.Disk) {
	h.t.Helper()
	before := strings.Join(backup.Names(), "\n")
	h.closeMerged(open(h.t, backup))
	if kept := files(h.t, backup, quarantine.Dir, ".segment"); len(kept) > 0 {
		h.t.Fatalf("the log took %q for foreign in\n%s", kept, before)
	}
	h.repeats = 0
	h.wantEverything(backup)
	if h.repeats > 0 {
		h.t.Fatalf("%d records were delivered again from\n%s", h.repeats, before)
	}
}

func TestCollectedSnapshotsResendNoRecord(t *testing.T) {
	for seed := range testtier.Size(20, 500) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newMergeHistory(t, seed)
				disk, backup := vfstest.NewDisk(), vfstest.NewDisk()
				h.during = func(disk *vfstest.Disk) {
					if h.random.IntN(2) == 0 {
						h.collect(disk.Clone(), backup)
					}
				}
				h.after = h.during
				for range 3 {
					disk = h.use(disk)
				}
				log := open(t, disk)
				for _, s := range log.Shards() { // a kill may have taken confirms back
					h.confirm(s, 1<<20)
				}
				h.push(log.Shards()[0], 5)
				closeLog(t, log)
				h.collect(disk, backup)
				h.wantNoRepeat(backup)
			})
		})
	}
}

// sealWatcher keeps the state of a disk just after its first segment was sealed.
type sealWatcher struct {
	*vfstest.Disk
	afterSeal chan *vfstest.Disk // capacity 1
}

func (w sealWatcher) Rename(oldname, newname string) error {
	err := w.Disk.Rename(oldname, newname)
	if strings.HasSuffix(newname, segfile.SealedSuffix) && len(w.afterSeal) == 0 {
		w.afterSeal <- w.Clone()
	}
	return err
}

// Once a snapshot's last segment is sealed, only the lineage says that its original may have more records.
func TestACrashAfterASealForgetsNoSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfstest.NewDisk()
		newMergeHistory(t, 1).push(open(t, disk).Shards()[0], 3)
		synctest.Wait()
		restored := sealWatcher{Disk: disk.Clone(), afterSeal: make(chan *vfstest.Disk, 1)}
		open(t, restored)
		crashed := <-restored.afterSeal

		var sealed segfile.Name
		for _, name := range crashed.Names() {
			if strings.HasSuffix(name, segfile.SealedSuffix) {
				sealed, _ = segfile.ParseName(path.Base(name))
			}
		}
		known, mayHaveMore := lineage.KnownRecords(open(t, crashed).Shards()[0].Lineage(), sealed)
		if known != 3 || !mayHaveMore {
			t.Errorf("the lineage knows %d records of %v, and that there may be more: %v", known, sealed, mayHaveMore)
		}
	})
}

// useNightly runs a log once for each night. A snapshot catches the night's record before it is delivered.
func (h *mergeHistory) useNightly(nights int) (backup *vfstest.Disk) {
	disk, backup := vfstest.NewDisk(), vfstest.NewDisk()
	opts := crashOptions()
	opts.FS = disk
	opts.Attest = false // the chain has a file for each run
	for range nights {
		log, err := wab.Open("", opts)
		h.must(err)
		h.push(log.Shards()[0], 1)
		synctest.Wait()
		h.collect(disk.Clone(), backup)
		h.confirm(log.Shards()[0], 1)
		closeLog(h.t, log)
	}
	log := open(h.t, disk)
	h.push(log.Shards()[0], 1)
	closeLog(h.t, log)
	h.collect(disk, backup)
	return backup
}

func TestSnapshotsOfManyRunsResendNoRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newMergeHistory(t, 1)
		h.wantNoRepeat(h.useNightly(testtier.Size(50, 500)))
	})
}

// The copy knows the first records of the segment that was active, and the original has added others under its name.
func TestTheOriginalOfARunningSnapshotLosesNoRecord(t *testing.T) {
	for seed := range testtier.Size(20, 500) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newMergeHistory(t, seed)
				original := vfstest.NewDisk()
				log := open(t, original)
				h.push(log.Shards()[0], h.random.IntN(20))
				advance(time.Duration(h.random.IntN(2)) * time.Second)
				copied := original.Clone()
				h.push(log.Shards()[0], 1+h.random.IntN(30))
				closeLog(t, log)

				log = open(t, copied)
				h.push(log.Shards()[0], 1)
				h.confirm(log.Shards()[0], 1<<20)
				closeLog(t, log)
				copied = h.use(copied)
				h.copyOver(original, copied, func() bool { return false })
				h.wantEverything(copied)
			})
		})
	}
}

// The cursor passes a segment that is missing, but has not confirmed it.
func TestADeletedSegmentIsDeliveredOnceItIsRestored(t *testing.T) {
	for seed := range 6 {
		synctest.Test(t, func(t *testing.T) {
			deleted, confirmed := seed%3, seed/3*2
			h := newMergeHistory(t, seed)
			disk := vfstest.NewDisk()
			log := open(t, disk)
			h.push(log.Shards()[0], 25)
			if confirmed > 0 {
				h.confirm(log.Shards()[0], confirmed)
			}
			closeLog(t, log)
			backup := disk.Clone()
			h.must(disk.Remove(segments(t, disk)[deleted]))
			for range 2 {
				log = open(t, disk)
				h.push(log.Shards()[0], 1)
				h.confirm(log.Shards()[0], 1<<20)
				closeLog(t, log)
			}
			h.copyOver(backup, disk, func() bool { return false })
			h.wantEverything(disk)
		})
	}
}

func TestAnInterruptedMergeLosesNoRecord(t *testing.T) {
	for _, fault := range []vfstest.Fault{{Crash: true}, {Err: syscall.EIO}} {
		fault.Kinds = vfstest.Mutating
		for fault.At = 1; fault.At < 20; fault.At++ {
			synctest.Test(t, func(t *testing.T) {
				h := newMergeHistory(t, fault.At)
				behind, ahead := vfstest.NewDisk(), vfstest.NewDisk()
				log := open(t, behind)
				h.push(log.Shards()[0], 25)
				closeLog(t, log)
				log = open(t, ahead)
				h.push(log.Shards()[0], 25)
				h.confirm(log.Shards()[0], 15)
				closeLog(t, log)
				h.copyOver(ahead, behind, func() bool { return true })

				failing := vfstest.NewInjector(behind)
				failing.Add(fault)
				opts := crashOptions()
				opts.FS = failing
				if log, err := wab.Open("", opts); err == nil {
					_ = log.Close() // the fault may hit it
				}
				h.wantEverything(behind.Image(vfstest.Choice{Seed: uint64(fault.At), BothNames: true}))
			})
		}
	}
}
