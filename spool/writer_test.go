package spool

import (
	"context"
	"errors"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/weir-agent/weir/internal/test/sweeptest"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
)

// SIGKILL keeps the page cache, so only a power cut shows whether a push was synced.
func TestAPushSucceedsOnlyIfItIsDurable(t *testing.T) {
	for _, canEnd := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			ctx := context.Background()
			if canEnd {
				ctx = t.Context()
			}
			disk := vfstest.NewDisk()
			faults := vfstest.NewInjector(disk)
			log, err := wab.Open("", wab.Options{FS: faults, SegmentBytes: wab.MinSegmentBytes})
			if err != nil {
				t.Fatal(err)
			}
			defer log.Close()
			w := &writer{shard: log.Shards()[0]}
			if err := w.append(ctx, [][]byte{[]byte("the first record")}); err != nil {
				t.Fatal(err)
			}
			if err := sweeptest.Holds("the first record")(disk.Image(vfstest.Choice{Keep: vfstest.KeepNone})); err != nil {
				t.Errorf("context can end: %t; after a power cut: %v", canEnd, err)
			}
			faults.Add(vfstest.Fault{Kinds: vfstest.SyncData, Err: syscall.EIO, Sticky: true})
			if err := w.append(ctx, [][]byte{[]byte("second")}); !errors.Is(err, syscall.EIO) {
				t.Errorf("context can end: %t; a sync that fails: %v", canEnd, err)
			}
		})
	}
}
