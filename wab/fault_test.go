package wab_test

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// After a short write no record of the group is acked, even if a later sync succeeds.
func TestAbandonedGroupIsNackedWhole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, inj, log, l, s := rig(t)
		inj.Add(vfstest.Fault{Kinds: vfstest.WriteAt, Err: syscall.ENOSPC, Short: 500})
		ticket, err := s.Append(record.Durable, l.Payload(10), l.Payload(10), l.Payload(2000))
		if err != nil {
			t.Fatal(err)
		}
		if err := ticket.Wait(); !errors.Is(err, wab.ErrRetired) || !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("Wait: %v", err)
		}
		for i := range ticket.Len() {
			if ticket.Err(i) == nil {
				t.Errorf("record %d of the abandoned group is acked", i)
			}
		}
		mustPush(t, l, s, record.Durable, 100)
		closeLog(t, log)
	})
}

// A file whose sync failed is never written or synced again, and its earlier records stay readable.
func TestFailedSyncIsFinal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, inj, log, l, s := rig(t)
		mustPush(t, l, s, record.Durable, 100)
		inj.Add(vfstest.Fault{Kinds: vfstest.SyncData, Name: "shard_00/seg_00000001-*", Err: syscall.EIO, Drop: true})
		if err := l.Push(s, record.Durable, l.Payload(100)); !errors.Is(err, wab.ErrRetired) {
			t.Errorf("push: %v", err)
		}
		inj.Record(vfstest.WriteAt | vfstest.SyncData | vfstest.Truncate)
		mustPush(t, l, s, record.Durable, 100)
		advance(5 * time.Second)
		if got := len(mustRead(t, s)); got < 2 {
			t.Errorf("%d records can be read, want those that were acked", got)
		}
		closeLog(t, log)
		for _, op := range inj.Log() {
			if strings.HasPrefix(op.Name, "shard_00/seg_00000001-") {
				t.Errorf("after the failed sync: %v", op)
			}
		}
		verify(t, disk.Image(vfstest.Choice{Keep: vfstest.KeepNone}), l, true, "power cut")
	})
}

// A group that is being written when its file's sync fails is nacked, and the file is retired.
func TestWriteDuringFailedSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, inj, log, l, s := rig(t)
		sync, write := vfstest.NewGate(), vfstest.NewGate()
		inj.Add(vfstest.Fault{Kinds: vfstest.SyncData, Gate: sync, Err: syscall.EIO, Drop: true})
		durable, buffered := make(chan error, 1), make(chan error, 1)
		go func() { durable <- l.Push(s, record.Durable, l.Payload(100)) }()
		<-sync.Reached()
		inj.Add(vfstest.Fault{Kinds: vfstest.WriteAt, Gate: write})
		go func() { buffered <- l.Push(s, record.Buffered, l.Payload(100)) }()
		<-write.Reached()
		sync.Release()
		synctest.Wait()
		inj.Record(vfstest.WriteAt | vfstest.SyncData | vfstest.Truncate)
		write.Release()
		for tier, done := range map[string]chan error{"durable": durable, "buffered": buffered} {
			if err := <-done; !errors.Is(err, wab.ErrRetired) {
				t.Errorf("%s: %v", tier, err)
			}
		}
		mustPush(t, l, s, record.Durable, 100)
		advance(2 * time.Second)
		closeLog(t, log)
		for _, op := range inj.Log() {
			if strings.HasPrefix(op.Name, "shard_00/seg_00000001-") {
				t.Errorf("after the failed sync: %v", op)
			}
		}
		verify(t, disk.Image(vfstest.Choice{Keep: vfstest.KeepNone}), l, true, "power cut")
	})
}

// Records appended to a segment after its earlier records were confirmed are not skipped.
func TestCursorIsPerRecord(t *testing.T) {
	disk, l := vfstest.NewDisk(), NewLedger()
	log := open(t, disk)
	s := log.Shards()[0]
	mustPush(t, l, s, record.Durable, 10, 10)
	drain(t, l, s)
	mustPush(t, l, s, record.Durable, 10, 10, 10)
	closeLog(t, log)
	if out := reopen(t, disk, l); out.missing > 0 || len(out.read) != 3 || out.read[0].Index != 3 {
		t.Errorf("%d records, %d missing: %v", len(out.read), out.missing, out.read)
	}
}

func TestBadOptionsTouchNothing(t *testing.T) {
	for name, opts := range map[string]wab.Options{
		"shards": {Shards: 65}, "segment": {SegmentBytes: 4096}, "group records": {GroupRecords: -1},
		"group bytes": {GroupBytes: 1 << 30}, "cap": {MaxBytes: -5}, "interval": {SyncInterval: -1},
	} {
		disk := vfstest.NewDisk()
		opts.FS = disk
		if log, err := wab.Open("", opts); err == nil {
			closeLog(t, log)
			t.Errorf("%s: accepted", name)
		}
		if names := disk.Names(); len(names) > 0 {
			t.Errorf("%s: created %v", name, names)
		}
	}
}

// Equal payloads get distinct ids within a batch, across segments and across shards.
func TestEqualPayloadsHaveTheirOwnIDs(t *testing.T) {
	disk := vfstest.NewDisk()
	opts := crashOptions()
	opts.FS, opts.Shards = disk, 2
	ids := map[record.ID]bool{}
	for range 3 {
		log, err := wab.Open("", opts)
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range log.Shards() {
			ticket, err := s.Append(record.Durable, []byte("same"), []byte("same"))
			if err == nil {
				err = ticket.Wait()
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		closeLog(t, log)
	}
	read, _, err := Reopen(disk, opts)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range read {
		ids[r.ID] = true
	}
	if len(read) != 12 || len(ids) != 12 {
		t.Errorf("%d records have %d ids, want 12 each", len(read), len(ids))
	}
}

// Truncating a file under a running log is handled like any other damage.
func TestReaderSkipsTruncatedRecords(t *testing.T) {
	disk, l := sealedLog(t, 2)
	log := open(t, disk)
	if err := disk.Cut(segments(t, disk)[0], 3000); err != nil {
		t.Fatal(err)
	}
	r := log.Shards()[0].NewReader(wab.Position{})
	var read []record.Record
	for range 20 {
		var err error
		if read, err = r.Next(read, 100, 1<<20, wab.Position{}); err != nil {
			t.Fatal(err)
		}
	}
	if err := r.Close(); err != nil {
		t.Fatal(err)
	}
	loss, err := l.Check(read, false)
	if err != nil || loss.Missing == 0 || int64(loss.Missing) != log.Shards()[0].Stats().Lost {
		t.Errorf("%d records are missing, %d are counted, %v", loss.Missing, log.Shards()[0].Stats().Lost, err)
	}
	closeLog(t, log)
}

// The backlog statistics are rebuilt after a restart.
func TestStatsAreRecomputed(t *testing.T) {
	disk, l := sealedLog(t, 3)
	log := open(t, disk)
	s := log.Shards()[0]
	r := s.NewReader(wab.Position{})
	if _, err := r.Next(nil, 13, 1<<20, wab.Position{}); err != nil {
		t.Fatal(err)
	}
	s.Confirm(r.Position(), nil)
	before := s.Stats()
	if err := r.Close(); err != nil {
		t.Fatal(err)
	}
	closeLog(t, log)
	log = open(t, disk)
	after := log.Shards()[0].Stats()
	if after.BacklogRecords != 17 || before.BacklogRecords != 17 || after.Confirmed != before.Confirmed ||
		after.BacklogBytes <= 0 || after.Oldest.IsZero() {
		t.Errorf("backlog %d records, %d bytes, confirmed %v, oldest %v; before %d, %v", after.BacklogRecords,
			after.BacklogBytes, after.Confirmed, after.Oldest, before.BacklogRecords, before.Confirmed)
	}
	closeLog(t, log)
	_ = l
}

func TestARecordIsCommittedAndCountedOnlyAfterItsSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, inj, _, _, s := rig(t)
		gate := vfstest.NewGate()
		inj.Add(vfstest.Fault{Kinds: vfstest.SyncData, Gate: gate})
		ticket, err := s.Append(record.Durable, []byte("a"), []byte("b"))
		if err != nil {
			t.Fatal(err)
		}
		synced := make(chan error)
		go func() { synced <- ticket.Wait() }()
		<-gate.Reached()
		if st := s.Stats(); st.Committed.Index != 0 || st.SyncedRecords != 0 {
			t.Errorf("during the sync, %d records are synced and the commits end at %v", st.SyncedRecords, st.Committed)
		}
		gate.Release()
		if err := <-synced; err != nil {
			t.Fatal(err)
		}
		if st := s.Stats(); st.Committed.Index != 3 || st.SyncedRecords != 2 {
			t.Errorf("after the sync, %d records are synced and the commits end at %v", st.SyncedRecords, st.Committed)
		}
	})
}

// killAfterFailedSync returns a disk whose page cache has a nacked record that no sync will write.
func killAfterFailedSync(t *testing.T) (*vfstest.Disk, *Ledger) {
	t.Helper()
	disk, inj, _, l, s := rig(t)
	mustPush(t, l, s, record.Durable, 100)
	synctest.Wait()
	inj.Add(vfstest.Fault{Kinds: vfstest.SyncData, Name: "shard_00/seg_00000001-*", Err: syscall.EIO, Drop: true})
	if err := l.Push(s, record.Durable, l.Payload(100)); !errors.Is(err, wab.ErrRetired) {
		t.Fatalf("push: %v", err)
	}
	synctest.Wait()
	return disk.Kill(), l
}

// crashWhileOpening opens a log, crashes at its kth change of the disk, and reports whether it got that far.
func crashWhileOpening(disk *vfstest.Disk, k int) (crashed bool) {
	inj := vfstest.NewInjector(disk)
	inj.Add(vfstest.Fault{Kinds: vfstest.Mutating, At: k, Crash: true})
	opts := crashOptions()
	opts.FS = inj
	if log, err := wab.Open("", opts); err == nil {
		synctest.Wait()
		_ = log.Close() // it fails after the crash
	}
	return len(inj.Fired()) > 0
}

func TestNackedRecordsAreNotCountedAsLostAfterARestartAndAPowerCut(t *testing.T) {
	for crashed, k := true, 1; crashed; k++ {
		synctest.Test(t, func(t *testing.T) {
			disk, l := killAfterFailedSync(t)
			crashed = crashWhileOpening(disk, k)
			for name, choice := range images(k) {
				verify(t, disk.Image(choice), l, true, fmt.Sprintf("operation %d, image %s", k, name))
			}
		})
	}
}

// A kill can leave a sealed copy whose name is not durable. The original must outlast that state.
func TestOriginalStaysUntilItsSealedCopyIsDurable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var disk *vfstest.Disk
		var l *Ledger
		for k := 1; disk == nil || len(files(t, disk, "shard_00", ".wab.sealed")) == 0; k++ {
			disk, l = killAfterFailedSync(t)
			if !crashWhileOpening(disk, k) {
				t.Fatal("the segment was never sealed")
			}
			disk = disk.Kill()
		}
		for crashed, k := true, 1; crashed; k++ {
			again := disk.Clone()
			crashed = crashWhileOpening(again, k)
			for seed := range uint64(16) { // few images keep the removal but not the rename
				image := again.Image(vfstest.Choice{Keep: vfstest.KeepSome, Seed: seed})
				verify(t, image, l, true, fmt.Sprintf("operation %d, seed %d", k, seed))
			}
		}
	})
}

func TestRecoveredSegmentIsSealedWithoutRoomForACopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, _, _, l, s := rig(t)
		mustPush(t, l, s, record.Buffered, 100)
		disk = disk.Kill()
		inj := vfstest.NewInjector(disk)
		inj.Add(vfstest.Fault{Kinds: vfstest.WriteAt, Name: "shard_00/*.sealed.tmp", Err: syscall.ENOSPC})
		open(t, inj)
		synctest.Wait()
		out := reopen(t, disk.Image(vfstest.Choice{Keep: vfstest.KeepNone}), l)
		if len(inj.Fired()) != 1 || len(out.read) != 1 {
			t.Errorf("%d copies failed and %d records survive a power cut, want 1 and 1", len(inj.Fired()), len(out.read))
		}
	})
}
