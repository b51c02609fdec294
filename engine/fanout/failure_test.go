package fanout

import (
	"errors"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/storage/cursorfile"
	"github.com/weir-agent/weir/internal/test/vfstest"
)

func failCursorOf(name string) vfstest.Fault {
	return vfstest.Fault{Kinds: vfstest.WriteAt, Name: "shard_00/" + filePrefix + name, Err: syscall.EIO, Sticky: true}
}

func backlogAfterPowerCut(t *testing.T, disk *vfstest.Disk, names ...string) int64 {
	r := mustOpen(t, disk.Image(vfstest.Choice{Keep: vfstest.KeepNone}), newLedger(), names...)
	defer r.close()
	return r.group.Consumers(names[0])[0].Stats().BacklogRecords
}

func TestACursorThatCannotBeStoredIsReportedAndRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfstest.NewDisk()
		faults := vfstest.NewInjector(disk)
		r := mustOpen(t, faults, newLedger(), "fast", "slow")
		defer r.log.Close()
		r.push(3)
		faults.Add(failCursorOf("fast"))
		r.deliver("fast", 2)
		if err := r.group.Consumers("fast")[0].StoreCursor(); !errors.Is(err, syscall.EIO) {
			t.Errorf("StoreCursor: %v", err)
		}
		time.Sleep(4 * storeInterval)
		faults.Clear()
		time.Sleep(4 * storeInterval)
		if got := backlogAfterPowerCut(t, disk, "fast", "slow"); got != 1 {
			t.Errorf("the backlog is %d after the disk has recovered, want 1", got)
		}
		faults.Add(failCursorOf("fast"))
		r.deliver("fast", 1)
		if err := r.group.Close(); !errors.Is(err, syscall.EIO) {
			t.Errorf("Close: %v", err)
		}
	})
}

func TestACursorThatCannotBeRemovedIsReported(t *testing.T) {
	disk := vfstest.NewDisk()
	r := mustOpen(t, disk, newLedger(), "old")
	if err := r.group.Close(); err != nil {
		t.Fatal(err)
	}
	faults := vfstest.NewInjector(disk)
	faults.Add(vfstest.Fault{Kinds: vfstest.Remove, Name: "shard_00/" + filePrefix + "old", Err: syscall.EIO})
	var reported atomic.Bool
	r.group = Open(Options{
		FS: faults, Log: r.log, Names: []string{"new"}, Failed: func(string, int, error) { reported.Store(true) },
	})
	if !reported.Load() {
		t.Errorf("nothing is reported after %v", faults.Fired())
	}
	r.close()
}

func TestTheLogsCursorIsNotStoredAheadOfANote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfstest.NewDisk()
		r := mustOpen(t, disk, newLedger(), "only")
		defer r.close()
		shard := r.log.Shards()[0]
		for _, note := range []string{"first", "second"} { // the second comes before the next regular save
			r.push(3)
			r.group.Consumers("only")[0].ConfirmWithNote(shard.Stats().Committed, nil, nil, cursorfile.Note{Data: []byte(note)})
			synctest.Wait()
		}
		if err := shard.StoreCursor(); err != nil {
			t.Fatal(err)
		}
		after := mustOpen(t, disk.Image(vfstest.Choice{Keep: vfstest.KeepNone}), newLedger(), "only")
		defer after.close()
		if note := after.group.Consumers("only")[0].Note(); string(note.Data) != "second" {
			t.Errorf("after a power cut, the note is %q", note.Data)
		}
	})
}
