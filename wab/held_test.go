package wab_test

import (
	"errors"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// On Windows, a file that a virus scanner has mapped cannot be truncated.
func TestSegmentsThatCannotBeTruncatedAreNoFault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, inj, log, l, s := rig(t)
		inj.Add(vfstest.Fault{Kinds: vfstest.Truncate, Name: "shard_00/*", Err: syscall.EBUSY, Sticky: true})
		for range 5 {
			mustPush(t, l, s, record.Durable, 40<<10)
			advance(time.Second)
		}
		if failures := s.Stats().Failures; len(failures) > 0 {
			t.Errorf("failures: %v", failures)
		}
		closeLog(t, log)
		reopen(t, disk.Image(vfstest.Choice{Keep: vfstest.KeepNone}), l)
	})
}

func TestOnlyAFullDiskIsCalledNoSpace(t *testing.T) {
	for cause, isFull := range map[error]bool{syscall.ENOSPC: true, syscall.EACCES: false} {
		synctest.Test(t, func(t *testing.T) {
			_, inj, _, l, s := rig(t)
			synctest.Wait()
			inj.Add(vfstest.Fault{Kinds: vfstest.Rename, Name: "shard_00/*.tmp", Err: cause})
			err := l.Push(s, record.Durable, l.Payload(200<<10))
			if !errors.Is(err, wab.ErrNoSpace) || !errors.Is(err, cause) ||
				strings.Contains(err.Error(), wab.ErrNoSpace.Error()) != isFull {
				t.Errorf("after %v: %v", cause, err)
			}
		})
	}
}
