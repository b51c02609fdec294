package daemon

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/test/sweeptest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/segment"
	"github.com/weir-agent/weir/wab/vfs"
	"github.com/weir-agent/weir/wab/vfs/vfstest"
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

func daemonWith(t *testing.T, store *deadletter.Store) *Daemon {
	records, err := wab.Open("", wab.Options{FS: vfstest.NewDisk(), SegmentBytes: wab.MinSegmentBytes})
	if err != nil {
		t.Fatal(err)
	}
	d := daemonOn(records, store)
	d.settings.replace(testConfig(t))
	return d
}

// withoutReserve has no room for the reserve of a store, which is neither durable nor needed for a handover.
type withoutReserve struct{ vfs.FS }

func (w withoutReserve) Open(name string) (vfs.File, error) {
	if name == "reserve" {
		return nil, syscall.ENOSPC
	}
	return w.FS.Open(name)
}

// daemonOn returns a daemon with one sink, which has an account and no drain.
func daemonOn(records *wab.Log, store *deadletter.Store) *Daemon {
	d := connect(Options{Log: slog.New(slog.DiscardHandler)})
	d.storage.wab = records
	d.sinks.deliveries = []*delivery{{dead: store, log: d.log}}
	d.sinks.openAccount(d.sinks.deliveries[0], config.LogCursor, nil)
	return d
}

func TestALetterLeavesItsStoreOnlyOnceAnotherHasIt(t *testing.T) {
	final := deadletter.Letter{Died: time.Now()}
	final.Segment, final.Index, final.Payload = "shard_00/segment", 1, []byte("record")
	final.ID = record.ComputeID(final.Segment, final.Index, final.Payload)
	parked := final.As(deadletter.Failed)

	for name, held := range map[string][]deadletter.Letter{"new to the heir": nil, "final at the heir": {final}} {
		t.Run(name, func(t *testing.T) {
			start := vfstest.NewDisk()
			if err := storeWith(t, start, held...).Close(); err != nil {
				t.Fatal(err)
			}
			sweeptest.Sweep{Start: start, Step: func(fsys vfs.FS) error {
				heir, err := deadletter.Open(withoutReserve{fsys}, deadletter.Options{})
				if err != nil {
					return err
				}
				from := storeWith(t, vfstest.NewDisk(), parked)
				d := daemonWith(t, heir)
				defer d.storage.wab.Close()
				_, err = d.sinks.handOver(context.Background(), from, keepsNothing)
				left, arrived := from.Stats().Letters == 0, heir.Stats().Requeued == 1
				if left != (err == nil) || left && !arrived {
					t.Errorf("left: %t, arrived: %t, error: %v", left, arrived, err)
				}
				return errors.Join(err, heir.Stats().CleanError, heir.Close(), from.Close())
			}}.Run(t)
		})
	}
}

func TestSkippedRecordsLeaveTheQuarantineOnlyOnceASinkHasThem(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("../../../../internal/test/released/testdata/ab25f500-skipped/data")); err != nil {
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
	d := daemonWith(t, store)
	defer d.storage.wab.Close()
	d.storage.data = data
	if d.storage.codec, err = segment.NewCodec(false, key); err != nil {
		t.Fatal(err)
	}
	faults.Add(vfstest.Fault{Kinds: vfstest.SyncData, Err: syscall.EIO})
	for _, want := range []int64{0, 2} {
		d.reclaimer.reclaim(t.Context())
		if got := store.Stats().Requeued; got != want {
			t.Errorf("%d records are requeued, want %d", got, want)
		}
	}
}

// The old key can be given up only when no active segment needs it.
func TestANewKeySealsTheActiveSegment(t *testing.T) {
	cfg := testConfig(t)
	cfg.WAB.Key.Env = "KEY"
	t.Setenv("KEY", strings.Repeat("00", segment.KeyBytes))
	d, err := New(Options{Config: cfg, Log: slog.New(slog.DiscardHandler), Level: new(slog.LevelVar)})
	if err != nil {
		t.Fatal(err)
	}
	push := func() string {
		ticket, err := d.storage.wab.Shards()[0].Append(record.Durable, []byte("record"))
		if err := errors.Join(err, ticket.Wait()); err != nil {
			t.Fatal(err)
		}
		address, _ := ticket.Coordinate(0)
		return address
	}
	before := push()
	err = d.keyStore.useKeys([][]byte{bytes.Repeat([]byte{1}, segment.KeyBytes), make([]byte, segment.KeyBytes)})
	if err != nil || push() == before {
		t.Errorf("%s is still active; error: %v", before, err)
	}
	stopped, stop := context.WithCancel(t.Context())
	stop()
	if err := d.Run(stopped); err != nil {
		t.Fatal(err)
	}
	if err := d.storage.seal(); !errors.Is(err, wab.ErrClosed) {
		t.Errorf("sealing a closed log: %v", err)
	}
}

func TestALetterOfARemovedSinkIsHandedOverWheneverItIsRequeued(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		letters := make([]deadletter.Letter, 2)
		for i := range letters {
			l := &letters[i]
			l.Died = time.Now()
			l.Coordinate = record.Coordinate{Segment: "shard_00/segment", Index: uint64(i + 1)}
			l.Payload = []byte("record")
			l.ID = record.ComputeID(l.Segment, l.Index, l.Payload)
		}
		removed, heir := storeWith(t, vfstest.NewDisk(), letters...), storeWith(t, vfstest.NewDisk())
		defer removed.Close()
		defer heir.Close()
		d := daemonWith(t, heir)
		defer d.storage.wab.Close()
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go d.sinks.forward(ctx, admin.LetterStore{Sink: "old", Store: removed, Removed: true})
		for i, l := range letters {
			synctest.Wait()
			if _, err := removed.Requeue(ctx, l.ID); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			if got := heir.Stats().Requeued; got != int64(i+1) {
				t.Errorf("after %d requeues, the heir has %d letters", i+1, got)
			}
		}
	})
}
