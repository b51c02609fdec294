package wab_test

import (
	"errors"
	"os"
	"path"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/internal/test/sweeptest"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// session returns a step that opens a log, uses it and closes it. Its error includes the faults that the
// log reports from the background.
func session(use func(s *wab.Shard) error) func(vfs.FS) error {
	return func(fsys vfs.FS) error {
		var fault atomic.Pointer[error]
		opts := crashOptions()
		opts.FS = fsys
		opts.Attest = false // the chain hides one failure by trying a new file; its package has its own sweep
		opts.Observer.Failed = func(_ int, _ string, err error) { fault.Store(&err) }
		log, err := wab.Open("", opts)
		if err != nil {
			return err
		}
		synctest.Wait()
		err = use(log.Shards()[0])
		synctest.Wait()
		err = errors.Join(err, log.Close())
		if reported := fault.Load(); reported != nil {
			return errors.Join(err, *reported)
		}
		return err
	}
}

func idle(*wab.Shard) error { return nil }

func pushBytes(s *wab.Shard, d record.Durability, n int) error {
	ticket, err := s.Append(d, make([]byte, n))
	if err != nil {
		return err
	}
	defer synctest.Wait()
	return ticket.Wait()
}

func confirmAll(s *wab.Shard) {
	s.Confirm(wab.Position{Segment: 1 << 40}, nil)
	advance(2 * time.Second)
}

func TestEveryFailureIsReported(t *testing.T) {
	backlog, ledger := sealedLog(t, 1)
	crashed := activeLog(t, backlog.Clone(), ledger, 1)
	const litter = "shard_00/seg_00000008-0000000000000001.spare"
	littered := backlog.Clone()
	sweeptest.Write(t, littered, "shard_00/seg_00000007-0000000000000001.tmp", "")
	sweeptest.Write(t, littered, litter, "")
	if err := littered.Overwrite("instance", 0, []byte("damage")); err != nil {
		t.Fatal(err)
	}
	numbered := func(s *wab.Shard) error {
		_, err := appendLines(s, wab.Numbering{First: 1}, record.Buffered, 2)
		return err
	}
	withProgress := sweeptest.Sweep{Step: session(numbered)}.Run(t)
	var unsynced *vfstest.Disk
	synctest.Test(t, func(t *testing.T) {
		disk, _, _, _, s := rig(t)
		if err := numbered(s); err != nil {
			t.Fatal(err)
		}
		unsynced = disk.Kill()
	})

	for name, sweep := range map[string]sweeptest.Sweep{
		"recover":        {Start: crashed, Step: session(idle)},
		"prove progress": {Start: unsynced, Step: session(idle)},
		"load progress":  {Start: withProgress, Step: session(idle)},
		"clean up": {Start: littered, Step: session(func(s *wab.Shard) error {
			confirmAll(s)
			return nil
		})},
		"large record": {Step: session(func(s *wab.Shard) error { return pushBytes(s, record.Durable, 70_000) })},
		"recycle": {Start: backlog, Step: session(func(s *wab.Shard) (err error) {
			for range 4 {
				err = errors.Join(err, pushBytes(s, record.Durable, 40_000))
				confirmAll(s)
			}
			return err
		})},
	} {
		t.Run(name, func(t *testing.T) {
			disk := sweep.Run(t)
			if left := append(files(t, disk, "shard_00", ".wab"), files(t, disk, "shard_00", ".tmp")...); len(left) > 0 {
				t.Errorf("%v is left after a clean stop", left)
			}
			if exists(disk, litter) {
				t.Errorf("%s was not removed", litter)
			}
		})
	}
}

func TestCreatingASegmentReportsEveryFailure(t *testing.T) {
	for _, awaited := range []bool{false, true} {
		var name string
		var size int64
		disk := sweeptest.Sweep{Step: func(fsys vfs.FS) (err error) {
			_, name, size, err = segfile.Create(fsys, segfile.Plan{
				Dir: ".", Header: segment.Header{Number: 1}, Size: 1<<20 + 4096, MinSize: 1,
				Awaited: func() bool { return awaited },
			})
			if left, _ := fsys.ReadDir("."); err != nil && len(left) > 0 {
				t.Errorf("%v is left after %v", left, err)
			}
			return err
		}}.Run(t)
		if got, err := disk.Bytes(name); int64(len(got)) != size {
			t.Errorf("the file has %d bytes, %v; want %d", len(got), err, size)
		}
	}
}

// Each of these calls promises that something is on the disk, so a report in the background is not enough.
func TestCallsThatPromiseDurabilityReturnTheFailure(t *testing.T) {
	for name, call := range map[string]func(s *wab.Shard) error{
		"a repeat of a record that is not synced": func(s *wab.Shard) error {
			_, err := appendLines(s, wab.Numbering{First: 1}, record.Durable, 1)
			return err
		},
		"StoreCursor": func(s *wab.Shard) error {
			s.Confirm(wab.Position{Segment: 1, Index: 2}, nil)
			return s.StoreCursor()
		},
		"SetProgress": func(s *wab.Shard) error {
			return s.SetProgress(wab.Progress{Writer: scribe(1), Number: 1, Value: "v"})
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			_, inj, _, _, s := rig(t)
			if _, err := appendLines(s, wab.Numbering{First: 1}, record.Buffered, 1); err != nil {
				t.Fatal(err)
			}
			inj.Add(vfstest.Fault{Kinds: vfstest.SyncData, Err: syscall.EIO, Sticky: true})
			if err := call(s); !errors.Is(err, syscall.EIO) {
				t.Errorf("%s: got %v, want the error of the sync", name, err)
			}
		})
	}
}

// A killed process may have left names that are not durable, and new acks will depend on them.
func TestOpenSyncsEveryDirectory(t *testing.T) {
	for _, dir := range []string{".", "quarantine", "progress", "shard_00", "shard_01"} {
		synctest.Test(t, func(t *testing.T) {
			disk, _ := sealedLog(t, 1)
			err := errors.Join(vfs.MkdirDurable(disk, "shard_01"), vfs.MkdirDurable(disk, "progress"))
			if err != nil && !errors.Is(err, os.ErrExist) {
				t.Fatal(err)
			}
			name := path.Join(dir, "unsynced")
			if _, err := disk.Create(name); err != nil {
				t.Fatal(err)
			}
			open(t, disk)
			if !exists(disk.Image(vfstest.Choice{Keep: vfstest.KeepNone}), name) {
				t.Errorf("%s was not synced", dir)
			}
		})
	}
}

func TestSealIncludesRecordsThatNobodyWaitsForYet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, _, _, l, s := rig(t)
		ticket, err := s.Append(record.Durable, l.Payload(10))
		if err := errors.Join(err, s.Seal(), ticket.Wait()); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if address, _ := ticket.Coordinate(0); !exists(disk, address) {
			t.Errorf("%s is not among %v", address, disk.Names())
		}
	})
}

func TestARemovedSegmentIsRestoredAfterAFailedAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, inj, log, l, s := rig(t)
		mustPush(t, l, s, record.Durable, 100)
		active := files(t, disk, "shard_00", ".wab")[0]
		inj.Add(vfstest.Fault{Kinds: vfstest.SyncData, Name: active + ".tmp", Err: syscall.EIO})
		if err := disk.Remove(active); err != nil {
			t.Fatal(err)
		}
		advance(time.Minute)
		closeLog(t, log)
		if missing := reopen(t, disk, l).missing; missing > 0 || len(inj.Fired()) != 1 {
			t.Errorf("%d records are missing after %v", missing, inj.Fired())
		}
	})
}

// If a power cut could take a writer's records from one file and leave its later ones in the next, the
// log would take the lost ones for repeats.
func TestAWritersRecordsAreSyncedBeforeItContinuesInANewSegment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, _, _, _, s := rig(t)
		const records = 4
		for n := range uint64(records) {
			r, err := s.AppendNumbered(wab.Numbering{Writer: scribe(0), First: n + 1}, 0, record.Buffered, line(0, n+1))
			if err := errors.Join(err, r.Wait()); err != nil {
				t.Fatal(err)
			}
			read, _, err := Reopen(disk.Image(vfstest.Choice{Keep: vfstest.KeepNone}), crashOptions())
			if err != nil || uint64(len(read)) < n {
				t.Fatalf("%d records survive a power cut after record %d: %v", len(read), n+1, err)
			}
			if err := s.Seal(); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// A rename that reports an error may have given the segment its new name and left it the old one.
func TestRenameFinishesAnEarlierAttempt(t *testing.T) {
	header := segment.Header{Run: 1, Number: 1, Nonce: 1}
	start := vfstest.NewDisk()
	for _, name := range []string{"old", "new"} {
		sweeptest.Write(t, start, name, string(segment.AppendHeader(nil, header)))
	}
	inj := vfstest.NewInjector(start)
	inj.Add(vfstest.Fault{Kinds: vfstest.Remove, Err: syscall.EIO})
	for range 2 {
		if err := segfile.Rename(inj, "old", "new", header); exists(start, "old") != (err != nil) {
			t.Errorf("got %v and the files %v", err, start.Names())
		}
	}
	if exists(start, "old") {
		t.Error("the old name is left")
	}
}

func TestFilesOfProgressDoNotPileUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, inj, _, _, s := rig(t)
		const saves, first = 300, "progress/000000000001"
		inj.Add(vfstest.Fault{Kinds: vfstest.Remove, Name: first, Err: syscall.EIO})
		for n := range uint64(saves) {
			if err := s.SetProgress(wab.Progress{Writer: scribe(0), Number: n + 1, Value: "v"}); err != nil {
				t.Fatal(err)
			}
		}
		if n := len(files(t, disk, "progress", "")); n > saves/2 || exists(disk, first) {
			t.Errorf("%d files are left; the one that could not be removed at first: %t", n, exists(disk, first))
		}
		wantLast(t, open(t, disk.Image(vfstest.Choice{Keep: vfstest.KeepNone})).Shards()[0], scribe(0), saves)
	})
}

func TestASegmentThatCannotBeTruncatedOnAFullDiskIsTriedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, _ := sealedLog(t, 2)
		inj := vfstest.NewInjector(disk)
		s := open(t, inj).Shards()[0]
		synctest.Wait()
		inj.Add(vfstest.Fault{Kinds: vfstest.WriteAt, Name: "shard_00/cursor", Err: syscall.ENOSPC, Sticky: true},
			vfstest.Fault{Kinds: vfstest.Truncate, Name: "shard_00/*.spare", Err: syscall.EIO})
		confirmAll(s)
		advance(time.Minute)
		for _, name := range files(t, disk, "shard_00", ".spare") {
			if content, _ := disk.Bytes(name); len(content) > 0 {
				t.Errorf("%s still has %d bytes", name, len(content))
			}
		}
		if n := len(files(t, disk, "shard_00", ".spare")); n != 2 {
			t.Errorf("%d segments were emptied, want 2", n)
		}
	})
}

func TestAnUnreadableCursorIsKeptBeforeItIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, _ := sealedLog(t, 1)
		inj := vfstest.NewInjector(disk)
		inj.Add(vfstest.Fault{Kinds: vfstest.ReadAt, Name: "shard_00/cursor", Err: syscall.EIO, Sticky: true},
			vfstest.Fault{Kinds: vfstest.Rename, Name: "shard_00/cursor", Err: syscall.ENOSPC})
		if err := session(idle)(inj); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("got %v, want the error of moving the cursor aside", err)
		}
	})
}

func TestTheFirstNumberedRecordWaitsForASyncInProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, inj, _, l, s := rig(t)
		gate := vfstest.NewGate()
		inj.Add(vfstest.Fault{Kinds: vfstest.SyncData, Gate: gate})
		done := make(chan error)
		go func() { done <- l.Push(s, record.Durable, l.Payload(10)) }()
		<-gate.Reached()
		go func() {
			_, err := appendLines(s, wab.Numbering{First: 1}, record.Durable, 1)
			done <- err
		}()
		synctest.Wait()
		gate.Release()
		if err := errors.Join(<-done, <-done); err != nil {
			t.Fatal(err)
		}
		wantLast(t, s, scribe(0), 1)
	})
}
