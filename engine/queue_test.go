package engine

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/engine/account"
	"github.com/weir-agent/weir/internal/base/stages"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// storeWith returns a dead-letter store on fsys that holds the letters.
func storeWith(t *testing.T, fsys vfs.FS, letters ...deadletter.Letter) *deadletter.Store {
	t.Helper()
	store, err := deadletter.Open(fsys, deadletter.Options{})
	if err == nil {
		err = store.Add(context.Background(), letters...)
	}
	if err != nil {
		t.Fatal(err)
	}
	return store
}

func TestSkippedRecordsLeaveTheQuarantineOnlyOnceASinkHasThem(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("../internal/test/released/testdata/ab25f500-skipped/data")); err != nil {
		t.Fatal(err)
	}
	data, err := vfs.OpenDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer data.Close()
	key := bytes.Repeat([]byte("\x00\x11\x22\x33\x44\x55\x66\x77\x88\x99\xaa\xbb\xcc\xdd\xee\xff"), 2)
	faults := vfstest.NewInjector(vfstest.NewDisk())
	store := storeWith(t, faults)
	defer store.Close()
	e := engineWith(t, store, drain.Options{})
	defer e.wal.Close()
	codec, err := segment.NewCodec(false, key)
	if err != nil {
		t.Fatal(err)
	}
	faults.Add(vfstest.Fault{Kinds: vfstest.SyncData, Err: syscall.EIO})
	for _, want := range []int64{0, 2} {
		account.Reclaim(t.Context(), data, codec, e.opts.Log, []account.Recipient{{Account: e.Deliveries[0].account}})
		if got := store.Stats().Requeued; got != want {
			t.Errorf("%d records are requeued, want %d", got, want)
		}
	}
}

// engineWith returns an engine that does not run, and whose only sink has its DLQ on a separate disk.
func engineWith(t *testing.T, store *deadletter.Store, o drain.Options) *Engine {
	t.Helper()
	quiet := slog.New(slog.DiscardHandler)
	e := &Engine{data: watchDisk(vfstest.NewDisk(), new(stages.Watch)), opts: Options{Log: quiet, Unlimited: quiet}}
	e.opts.WAL.SegmentBytes = wab.MinSegmentBytes
	if err := e.openWAL(); err != nil {
		t.Fatal(err)
	}
	d := &Delivery{Queue: Queue{Letters: store}, Log: quiet}
	d.account = account.Open(account.Options{
		Data: e.data, Log: e.wal, Damage: &e.damage, Letters: store, Cursors: []account.Cursor{e.wal.Shards()[0]},
	})
	d.spec.Open = func(*Delivery) (sinks.Sink, drain.Options, error) { return sinks.Func(nil), o, nil }
	if err := d.open(quiet); err != nil {
		t.Fatal(err)
	}
	e.Deliveries = []*Delivery{d}
	return e
}

func TestALossInTheQueueOfARemovedSinkIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dead := deadletter.Letter{Died: time.Now()}
		dead.Coordinate = record.Coordinate{Segment: "shard_00/segment", Index: 1}
		dead.Payload = []byte("record")
		disk := vfstest.NewDisk()
		e := engineWith(t, storeWith(t, vfstest.NewDisk()), drain.Options{})
		defer e.wal.Close()
		e.opts.Unlimited = e.opts.Log
		e.Removed = []*RemovedSink{{Queue: Queue{Name: "gone", Letters: storeWith(t, disk, dead)}}}
		for _, name := range disk.Names() {
			if err := disk.Remove(name); err != nil {
				t.Fatal(err)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		e.compactQueues(ctx, nil)
		if _, losses := e.Deliveries[0].account.Balance(nil); losses.Records() != 1 {
			t.Errorf("the losses are %+v", losses)
		}
	})
}
