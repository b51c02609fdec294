package spool

import (
	"errors"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
)

func TestOnlyALackOfSpaceIsErrFull(t *testing.T) {
	failRenames := func(err error) func(*vfstest.Disk, *vfstest.Injector) {
		return func(_ *vfstest.Disk, in *vfstest.Injector) {
			in.Add(vfstest.Fault{Kinds: vfstest.Rename, Name: "shard_00/*.tmp", Err: err, Sticky: true})
		}
	}
	for name, c := range map[string]struct {
		harm   func(*vfstest.Disk, *vfstest.Injector)
		isFull bool
	}{
		"a held file":       {failRenames(syscall.EACCES), false},
		"a full disk":       {failRenames(syscall.ENOSPC), true},
		"little free space": {func(disk *vfstest.Disk, _ *vfstest.Injector) { disk.SetFree(1000) }, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			disk := vfstest.NewDisk()
			injector := vfstest.NewInjector(disk)
			log, err := wab.Open("", wab.Options{FS: injector, SegmentBytes: wab.MinSegmentBytes})
			if err != nil {
				t.Fatal(err)
			}
			defer log.Close()
			synctest.Wait()
			c.harm(disk, injector)
			time.Sleep(time.Minute)
			w := &writer{shard: log.Shards()[0]}
			err = w.append(t.Context(), [][]byte{make([]byte, 2*wab.MinSegmentBytes)})
			if err == nil || errors.Is(pushError(err), ErrFull) != c.isFull {
				t.Errorf("with %s: %v", name, err)
			}
		})
	}
}
