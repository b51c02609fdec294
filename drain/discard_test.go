package drain

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks"
)

func TestADiscardSucceedsOnlyIfItIsDurable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfstest.NewDisk()
		faults := vfstest.NewInjector(disk)
		b := openFixture(t, faults, vfstest.NewDisk(), 1)
		b.push(0, "a", "b")
		b.run(scripted(poison(fails(sinks.Hold, 401), "a", "b", "c")), Options{})
		advance(time.Second)
		n, err := b.drain.Discard(t.Context(), 0)
		after := openFixture(t, disk.Image(vfstest.Choice{Keep: vfstest.KeepNone}), vfstest.NewDisk(), 1)
		if left := after.log.Shards()[0].Stats().BacklogRecords; n != 2 || err != nil || left != 0 {
			t.Errorf("discarded %d (%v), and %d are back after a power cut", n, err, left)
		}
		after.log.Close()
		after.dead.Close()

		b.push(0, "c")
		advance(time.Minute)
		faults.Add(vfstest.Fault{Kinds: vfstest.SyncData, Name: "shard_00/cursor*", Err: errInjected, Sticky: true})
		if _, err := b.drain.Discard(t.Context(), 0); !errors.Is(err, errInjected) {
			t.Errorf("with a cursor that cannot be stored: %v", err)
		}
		faults.Clear()
		advance(time.Minute)
		b.close()
	})
}
