package wab_test

import (
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

func TestASyncAcksNoRecordThatWasWrittenDuringIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, inj, log, l, s := rig(t)
		sync := vfstest.NewGate()
		inj.Add(vfstest.Fault{Kinds: vfstest.SyncData, Gate: sync})
		// The first record begins the sync. The third has the group written that it shares with the second.
		tiers := []record.Durability{record.Durable, record.Durable, record.Buffered}
		done := make(chan error, len(tiers))
		for _, tier := range tiers {
			go func() { done <- l.Push(s, tier, l.Payload(100)) }()
			synctest.Wait()
		}
		sync.Release()
		for range tiers {
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
		afterPowerCut := disk.Image(vfstest.Choice{Keep: vfstest.KeepNone})
		closeLog(t, log)
		verify(t, afterPowerCut, l, true, "power cut")
	})
}

// Its progress would cover the nacked record, whose resend would then be acked as a duplicate.
func TestANumberedRecordThatGathersDuringAFailedSyncIsNotStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, inj, _, _, s := rig(t)
		mustAppendLines(t, s, wab.Numbering{First: 1}, 1)
		synctest.Wait()
		// Unlike the first segments, the one that is prepared after this can hold progress.
		if err := s.Seal(); err != nil {
			t.Fatal(err)
		}
		mustAppendLines(t, s, wab.Numbering{First: 2}, 1)
		synctest.Wait()
		sync := vfstest.NewGate()
		inj.Add(vfstest.Fault{Kinds: vfstest.SyncData, Gate: sync, Err: syscall.EIO, Drop: true})
		for _, number := range []uint64{3, 4} {
			go func() {
				if _, err := appendLines(s, wab.Numbering{First: number}, record.Durable, 1); err == nil {
					t.Errorf("record %d is acked, although record 3 is not stored", number)
				}
			}()
			synctest.Wait()
		}
		sync.Release()
		synctest.Wait()
		afterPowerCut := disk.Image(vfstest.Choice{Keep: vfstest.KeepNone})
		wantLast(t, open(t, afterPowerCut).Shards()[0], scribe(0), 2)
	})
}
