package fanout

import (
	"errors"
	"slices"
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

// A consumer that inherits a backlog goes back for it. Until that is stored, only the removed consumer's
// cursor says that there is such a backlog.
func TestARemovedCursorStaysUntilTheOthersAreStored(t *testing.T) {
	const removed = "shard_00/" + filePrefix + "old"
	for _, fault := range []vfstest.Fault{failCursorOf("new"), {Kinds: vfstest.Remove, Name: removed, Err: syscall.EIO}} {
		disk := vfstest.NewDisk()
		r := mustOpen(t, disk, newLedger(), "old")
		r.push(3)
		r.deliver("old", 1)
		if err := r.group.Close(); err != nil {
			t.Fatal(err)
		}
		faults := vfstest.NewInjector(disk)
		faults.Add(fault)
		var reported atomic.Bool
		r.group = Open(Options{
			FS: faults, Log: r.log, Names: []string{"new"}, Failed: func(string, int, error) { reported.Store(true) },
		})
		if !slices.Contains(disk.Names(), removed) || !reported.Load() {
			t.Errorf("after %v: the files are %v; reported: %t", faults.Fired(), disk.Names(), reported.Load())
		}
		faults.Clear()
		r.close()
	}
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
