package wab_test

import (
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/logtest"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

func TestALossIsLoggedWithoutAnObserver(t *testing.T) {
	for name, harm := range map[string]func(disk *vfstest.Disk, segment string) error{
		"zeroed sector":   func(disk *vfstest.Disk, segment string) error { return disk.ZeroSector(segment, 2*4096) },
		"missing segment": func(disk *vfstest.Disk, segment string) error { return disk.Remove(segment) },
	} {
		t.Run(name, func(t *testing.T) {
			out := logtest.Default(t)
			disk, ledger := sealedLog(t, 3)
			if out.String() != "" {
				t.Errorf("a healthy log wrote %s", out)
			}
			if err := harm(disk, segments(t, disk)[1]); err != nil {
				t.Fatal(err)
			}
			if reopen(t, disk, ledger).missing == 0 {
				t.Fatal("no record was lost")
			}
			out.Want(t, "level=ERROR", "records_lost=")
		})
	}
}

func TestAStepThatKeepsFailingIsRetriedAtIntervals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inj := vfstest.NewInjector(vfstest.NewDisk())
		var failures atomic.Int64
		count := func(int, string, error) {
			if failures.Add(1) == 1000 {
				inj.Clear() // a loop without a pause would keep the clock from advancing
			}
		}
		log, err := wab.Open("", wab.Options{
			FS: inj, SegmentBytes: wab.MinSegmentBytes, Retention: 5 * time.Second, Observer: wab.Observer{Failed: count},
		})
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		ledger, shard := NewLedger(), log.Shards()[0]
		for range 3 {
			mustPush(t, ledger, shard, record.Durable, 40_000)
		}
		drain(t, ledger, shard)
		advance(time.Second)
		inj.Add(vfstest.Fault{Kinds: vfstest.Mutating, Name: "shard_00/*.retained*", Err: syscall.EIO, Sticky: true})
		advance(time.Minute)
		if n := failures.Load(); n == 0 || n >= 1000 {
			t.Errorf("%d failures in a minute", n)
		}
	})
}
