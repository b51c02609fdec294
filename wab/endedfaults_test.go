package wab_test

import (
	"fmt"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// The segment is retired, and the step is not tried again. An idle log would otherwise report it until a restart.
func TestAFaultThatIsNotRetriedEndsInAnIdleLog(t *testing.T) {
	for _, kind := range []vfstest.Kind{vfstest.WriteAt, vfstest.SyncData, vfstest.Truncate} {
		t.Run(fmt.Sprint(kind), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, inj, log, l, s := rig(t)
				defer log.Close()
				if err := l.Push(s, record.Durable, l.Payload(100)); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
				inj.Add(vfstest.Fault{Kinds: kind, Err: syscall.EIO})
				for len(inj.Fired()) == 0 {
					_ = l.Push(s, record.Durable, l.Payload(9000)) // a seal truncates
					synctest.Wait()
				}
				inj.Clear()
				advance(5 * time.Second)
				if len(s.Stats().Faults) == 0 {
					t.Error("the fault has vanished before anybody could see it")
				}
				advance(10 * time.Second)
				if faults := s.Stats().Faults; len(faults) > 0 {
					t.Errorf("still reported: %+v", faults)
				}
			})
		})
	}
}

func TestAReadFaultEndsOnceNobodyNeedsTheRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, inj, log, l, s := rig(t)
		defer log.Close()
		if err := l.Push(s, record.Durable, l.Payload(100)); err != nil {
			t.Fatal(err)
		}
		from, _ := s.Cursor()
		drain(t, l, s)
		synctest.Wait()
		inj.Add(vfstest.Fault{Kinds: vfstest.OpenRead | vfstest.ReadAt, Err: syscall.EIO})
		search := s.NewReader(from)
		if _, err := search.Next(nil, 1, 1<<20, wab.Position{}); err == nil || s.Stats().Failures["read"] == 0 {
			t.Fatalf("the read has not failed: %v", err)
		}
		search.Close()
		inj.Clear()
		advance(15 * time.Second)
		if faults := s.Stats().Faults; len(faults) > 0 {
			t.Errorf("still reported: %+v", faults)
		}
	})
}
