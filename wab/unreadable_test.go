package wab_test

import (
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/storage/quarantine"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// readFaults are the transient read failures to test.
var readFaults = map[string]vfstest.Fault{
	"read segments":     {Kinds: vfstest.ReadAt, Name: "shard_00/seg_*"},
	"open segments":     {Kinds: vfstest.OpenRead, Name: "shard_00/seg_*"},
	"read sealed":       {Kinds: vfstest.ReadAt, Name: "shard_00/*.sealed"},
	"open last segment": {Kinds: vfstest.OpenRead, Name: "shard_00/*.wab"},
	"read last segment": {Kinds: vfstest.ReadAt, Name: "shard_00/*.wab"},
	"third read":        {Kinds: vfstest.ReadAt, Name: "shard_00/seg_*", At: 3},
	"read cursor":       {Kinds: vfstest.ReadAt, Name: "shard_00/cursor"},
	"read instance":     {Kinds: vfstest.ReadAt, Name: "instance"},
	"everything":        {Kinds: vfstest.ReadAt | vfstest.OpenRead},
}

// While reads fail, appends continue, and delivery waits and reports a fault. Afterwards every
// record is delivered.
func TestFailedReadsAtStartupLoseNothing(t *testing.T) {
	for name, fault := range readFaults {
		for _, errno := range []syscall.Errno{syscall.EIO, syscall.ETIMEDOUT, syscall.EMFILE} {
			t.Run(name+"/"+errno.Error(), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					disk, l := sealedLog(t, 3)
					disk = activeLog(t, disk, l, 5)
					inj := vfstest.NewInjector(disk)
					fault.Err, fault.Sticky = errno, true
					inj.Add(fault)
					log := open(t, inj)
					s := log.Shards()[0]
					mustPush(t, l, s, record.Durable, 100, 100)
					advance(time.Minute)
					if st := s.Stats(); strings.HasSuffix(name, "segments") && !hasFault(st, "read") {
						t.Errorf("faults: got %v, want a read fault", st.Faults)
					}
					inj.Clear()
					advance(time.Minute)
					drainEverything(t, l, s)
					if st := s.Stats(); st.Lost > 0 || hasFault(st, "read") || st.BacklogRecords > 0 {
						t.Errorf("got %d lost, faults %v, backlog %d, want none", st.Lost, st.Faults,
							st.BacklogRecords)
					}
					closeLog(t, log)
					if out := reopen(t, disk, l); out.missing > 0 {
						t.Errorf("%d acked records are missing", out.missing)
					}
				})
			})
		}
	}
}

func hasFault(st wab.Stats, step string) bool {
	for _, f := range st.Faults {
		if f.Step == step {
			return true
		}
	}
	return false
}

// drainEverything reads and confirms until the backlog is empty, and checks that no acked record is
// missing.
func drainEverything(t *testing.T, l *Ledger, s *wab.Shard) {
	t.Helper()
	var read []record.Record
	for {
		n := drain(t, l, s)
		if len(n) == 0 {
			break
		}
		read = append(read, n...)
	}
	if loss, err := l.Check(read, false); err != nil || loss.Missing > 0 {
		t.Errorf("%d acked records are missing: %s, %v", loss.Missing, loss.First, err)
	}
}

// In a running log, read errors block delivery for up to ReadTimeout, but never block appends.
func TestFailedReadsBlockDeliveryNotAppends(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, l := sealedLog(t, 3)
		inj := vfstest.NewInjector(disk)
		log := open(t, inj)
		s := log.Shards()[0]
		advance(time.Second)
		from, _ := s.Cursor()
		r := s.NewReader(from)
		inj.Add(vfstest.Fault{Kinds: vfstest.ReadAt, Name: segments(t, disk)[1], Err: syscall.EIO, Sticky: true})
		var read []record.Record
		for range 50 {
			mustPush(t, l, s, record.Durable, 10)
			read, _ = r.Next(read, 100, 1<<20, wab.Position{}) // Stats reports the error
			advance(10 * time.Second)
		}
		if st := s.Stats(); len(read) != 10 || !hasFault(st, "read") || st.Lost > 0 {
			t.Errorf("while reads fail: got %d records, want the 10 before them; %d lost, faults %v", len(read),
				st.Lost, st.Faults)
		}
		inj.Clear()
		read, err := r.Next(read, 1000, 1<<20, wab.Position{})
		if err != nil {
			t.Fatal(err)
		}
		if loss, err := l.Check(read, false); loss.Missing > 0 || err != nil || len(read) != 80 {
			t.Errorf("afterwards: got %d records, want 80; %d missing, %v", len(read), loss.Missing, err)
		}
		if err := r.Close(); err != nil {
			t.Fatal(err)
		}
		closeLog(t, log)
	})
}

// badSector is a file system in which one file cannot be opened, or has an unreadable range.
type badSector struct {
	vfs.FS
	name     string
	from, to int64
	opens    bool
	healthy  atomic.Bool
}

func (b *badSector) OpenRead(name string) (vfs.File, error) {
	f, err := b.FS.OpenRead(name)
	if err != nil || name != b.name && !strings.HasSuffix(name, ".segment") || b.healthy.Load() {
		return f, err
	}
	if !b.opens {
		return nil, errors.Join(syscall.EIO, f.Close())
	}
	return badFile{f, b}, nil
}

type badFile struct {
	vfs.File
	disk *badSector
}

func (f badFile) ReadAt(p []byte, off int64) (int, error) {
	if off < f.disk.to && f.disk.from < off+int64(len(p)) && !f.disk.healthy.Load() {
		return 0, syscall.EIO
	}
	return f.File.ReadAt(p, off)
}

// After ReadTimeout the readable records are delivered, the others are counted as lost, and the
// whole file is quarantined.
func TestUnreadableSegmentMovesToQuarantine(t *testing.T) {
	const all = 1 << 40
	for name, test := range map[string]struct {
		bad       *badSector
		atStart   bool
		delivered int   // out of the segment's 10 records
		lost      int64 // according to Stats; unknown for a segment that was never read
	}{
		"one sector":                  {&badSector{from: 5000, to: 5001, opens: true}, false, 6, 4},
		"one sector, at the start":    {&badSector{from: 5000, to: 5001, opens: true}, true, 6, 4},
		"header and footer":           {&badSector{from: 0, to: 1024, opens: true}, true, 10, 0},
		"all of it":                   {&badSector{from: 0, to: all, opens: true}, false, 0, 10},
		"all of it, at the start":     {&badSector{from: 0, to: all, opens: true}, true, 0, 0},
		"cannot be opened":            {&badSector{}, false, 0, 10},
		"cannot be opened at startup": {&badSector{}, true, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk, l := sealedLog(t, 3)
				test.bad.FS, test.bad.name = disk, segments(t, disk)[1]
				content, err := disk.Bytes(test.bad.name)
				if err != nil {
					t.Fatal(err)
				}
				test.bad.healthy.Store(!test.atStart)
				log := open(t, test.bad)
				s := log.Shards()[0]
				advance(time.Second)
				test.bad.healthy.Store(false)
				from, _ := s.Cursor()
				r := s.NewReader(from)
				var read []record.Record
				for range 20 {
					read, _ = r.Next(read, 100, 1<<20, wab.Position{}) // Stats reports the error
					advance(time.Minute)
				}
				s.Confirm(r.Position(), nil)
				if err := r.Close(); err != nil {
					t.Fatal(err)
				}
				advance(time.Minute)
				st := s.Stats()
				if len(read) != 20+test.delivered || st.Lost != test.lost {
					t.Errorf("got %d records and %d counted as lost, want %d and %d", len(read), st.Lost,
						20+test.delivered, test.lost)
				}
				if hasFault(st, "read") || st.BacklogRecords > 0 {
					t.Errorf("faults %v, backlog %d, want none", st.Faults, st.BacklogRecords)
				}
				kept := files(t, disk, "quarantine", ".segment")
				if len(kept) != 1 || exists(disk, test.bad.name) {
					t.Fatalf("got %v in quarantine, want the segment; %s", kept, disk.Names())
				}
				if got, err := disk.Bytes(kept[0]); err != nil || string(got) != string(content) {
					t.Errorf("the file in quarantine was modified: %v", err)
				}
				if got, _ := reclaim(test.bad); len(got) > 0 { // read errors are expected
					t.Errorf("%d records are reclaimed while reads fail", len(got))
				}
				closeLog(t, log)

				// Once the disk recovers, the remaining records are reclaimed with their original
				// ids.
				log = open(t, disk)
				rest, err := reclaim(disk)
				if err != nil {
					t.Error(err)
				}
				read = append(read, rest...)
				if loss, err := l.Check(read, false); err != nil || loss.Missing > 0 || len(read) != 30 {
					t.Errorf("in the end: got %d records, want 30; %d missing, %v", len(read), loss.Missing, err)
				}
				if left := append(files(t, disk, "quarantine", ".segment"),
					files(t, disk, "quarantine", ".json")...); len(left) > 0 {
					t.Errorf("%v is left in quarantine", left)
				}
				closeLog(t, log)
			})
		})
	}
}

// reclaim returns the records that can be recovered from quarantine.
func reclaim(fsys vfs.FS) (all []record.Record, err error) {
	_, err = quarantine.Reclaim(fsys, crashOptions().Codec, func(_ int, records []record.Record) error {
		all = append(all, records...)
		return nil
	})
	return all, err
}

// An unreadable segment stays in its shard while the quarantine has no room. That is a fault, but the
// log closes cleanly, and the records are reclaimed once the disk recovers.
func TestUnreadableSegmentWaitsForRoomInQuarantine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, l := sealedLog(t, 3)
		bad := &badSector{FS: disk, name: segments(t, disk)[1], from: 5000, to: 5001, opens: true}
		opts := crashOptions()
		opts.FS, opts.QuarantineBytes = bad, 7000
		log, err := wab.Open("", opts)
		if err != nil {
			t.Fatal(err)
		}
		s := log.Shards()[0]
		from, _ := s.Cursor()
		r := s.NewReader(from)
		var read []record.Record
		for range 20 {
			read, _ = r.Next(read, 100, 1<<20, wab.Position{}) // Stats reports the error
			advance(time.Minute)
		}
		s.Confirm(r.Position(), nil)
		if err := r.Close(); err != nil {
			t.Fatal(err)
		}
		advance(time.Minute)
		if st := s.Stats(); !hasFault(st, "remove") || !exists(disk, bad.name) {
			t.Errorf("faults %v, files %s, want the segment in place and a fault", st.Faults, disk.Names())
		}
		closeLog(t, log)

		rest, err := reclaim(disk)
		if err != nil {
			t.Error(err)
		}
		if loss, err := l.Check(append(read, rest...), false); err != nil || loss.Missing > 0 {
			t.Errorf("%d records are missing: %v", loss.Missing, err)
		}
	})
}
