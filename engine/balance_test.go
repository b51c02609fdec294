package engine

import (
	"errors"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/engine/account"
	"github.com/weir-agent/weir/engine/datadir"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// weir where reads the disk, and so asks for this first.
func TestCursorsAreStoredOnRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfstest.NewDisk()
		faults := vfstest.NewInjector(disk)
		records, err := wab.Open("", wab.Options{FS: faults, SegmentBytes: wab.MinSegmentBytes})
		if err != nil {
			t.Fatal(err)
		}
		defer records.Close()
		letters, err := deadletter.Open(vfstest.NewDisk(), deadletter.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer letters.Close()
		shard := records.Shards()[0]
		o := account.Options{Log: records, Damage: new(account.Damage), Letters: letters, Cursors: []account.Cursor{shard}}
		e := &Engine{Deliveries: []*Delivery{{account: account.Open(o)}}}
		deliverOne := func() wab.Position {
			ticket, err := shard.Append(record.Durable, []byte("record"))
			if err := errors.Join(err, ticket.Wait()); err != nil {
				t.Fatal(err)
			}
			end := shard.Stats().Committed
			shard.Confirm(end, nil)
			return end
		}

		want := deliverOne()
		err = e.StoreCursors()
		stored, readErr := datadir.Cursors(disk.Image(vfstest.Choice{Keep: vfstest.KeepNone}))
		if got := stored[datadir.LogCursor][0].Next; got != want || err != nil || readErr != nil {
			t.Errorf("the stored cursor is at %v, want %v; errors: %v, %v", got, want, err, readErr)
		}

		faults.Add(vfstest.Fault{Kinds: vfstest.WriteAt, Name: "shard_00/cursor", Err: syscall.EIO, Sticky: true})
		deliverOne()
		if err := e.StoreCursors(); !errors.Is(err, syscall.EIO) {
			t.Errorf("on a failing disk: %v", err)
		}
	})
}
