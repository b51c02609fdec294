package cursorfile

import (
	"syscall"
	"testing"

	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/test/vfstest"
)

func TestFailedSavesSpareTheLastGoodSlot(t *testing.T) {
	at := func(index uint64) State { return State{Next: segfile.Position{Segment: 1, Index: index}} }
	torn := vfstest.Fault{Kinds: vfstest.WriteAt, Err: syscall.EIO, Short: 20, Sticky: true}
	for name, first := range map[string]vfstest.Fault{
		"a torn write":  torn,
		"a failed sync": {Kinds: vfstest.SyncData, Err: syscall.EIO, Drop: true},
	} {
		t.Run(name, func(t *testing.T) {
			disk := vfstest.NewDisk()
			faults := vfstest.NewInjector(disk)
			file := New(faults, "cursor", 1, 0)
			for index := range uint64(3) {
				if err := file.Save(at(1 + index)); err != nil {
					t.Fatal(err)
				}
			}
			for _, fault := range []vfstest.Fault{first, torn, torn} {
				faults.Clear()
				faults.Add(fault)
				if file.Save(at(4)) == nil {
					t.Fatal("a save has succeeded")
				}
			}
			restarted := New(disk.Kill(), "cursor", 1, 0)
			if got, err := restarted.Load(); err != nil || got.Next != at(3).Next {
				t.Errorf("the cursor is at %v, %v; want %v", got.Next, err, at(3).Next)
			}
		})
	}
}
