package wab_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// The table is saved for the first segment while the second has ended, but is not synced. A start must still learn the
// progress in the second.
func TestSavedProgressDoesNotCoverAnUnsyncedSegment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, inj, _, ledger, s := rig(t)
		const overHalfASegment = 40 << 10
		mustAppendLines(t, s, wab.Numbering{First: 1}, 1)
		mustPush(t, ledger, s, record.Durable, overHalfASegment)
		synctest.Wait()
		sealing := vfstest.NewGate()
		defer sealing.Release()
		inj.Add(vfstest.Fault{Kinds: vfstest.Truncate, Gate: sealing})
		mustPush(t, ledger, s, record.Durable, overHalfASegment)
		<-sealing.Reached()

		if _, err := appendLines(s, wab.Numbering{First: 2}, record.Buffered, 1); err != nil {
			t.Fatal(err)
		}
		mustPush(t, ledger, s, record.Buffered, overHalfASegment)
		sealing.Release()
		time.Sleep(time.Minute)
		wantLast(t, open(t, disk.Image(vfstest.Choice{Keep: vfstest.KeepNone})).Shards()[0], scribe(0), 2)
	})
}
