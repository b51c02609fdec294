package wab_test

import (
	"errors"
	"path"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// A producer that is faster than zero-filling gets a segment of full size, which can be recycled.
// With short ones, it would have every byte written twice for as long as it runs.
func TestZeroFillingYieldsToAFasterProducer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 16 << 20
		disk, l, gate := vfstest.NewDisk(), NewLedger(), vfstest.NewGate()
		inj := vfstest.NewInjector(disk)
		inj.Record(vfstest.WriteAt)
		inj.Add(vfstest.Fault{Kinds: vfstest.WriteAt, Name: "shard_00/seg_00000002-*", Gate: gate})
		opts := crashOptions()
		opts.FS, opts.SegmentBytes, opts.MaxBytes = inj, size, 16*size
		log, err := wab.Open("", opts)
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		<-gate.Reached()
		go func() {
			for range 5 { // the first segment has 4 MiB
				_ = l.Push(log.Shards()[0], record.Durable, l.Payload(1<<20)) // the ledger records the outcome
			}
		}()
		synctest.Wait()
		gate.Release()
		synctest.Wait()

		written := int64(0)
		for _, op := range inj.Log() {
			if second, _ := path.Match("shard_00/seg_00000002-*", op.Name); second {
				written += op.Len
			}
		}
		content, err := disk.Bytes(files(t, disk, "shard_00", ".wab")[0])
		if err != nil || len(content) != size || written > 4<<20 || l.Acked() != 5 {
			t.Errorf("%d records acked; the second segment has %d bytes, and %d were written to it: %v",
				l.Acked(), len(content), written, err)
		}
		verify(t, disk.Image(vfstest.Choice{Keep: vfstest.KeepNone}), l, true, "a power cut")
	})
}

func TestSegmentsGrowWithUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 3 << 20
		disk, l := vfstest.NewDisk(), NewLedger()
		opts := crashOptions()
		opts.FS, opts.SegmentBytes, opts.MaxBytes, opts.GrowSegments = disk, size, 16*size, true
		log, err := wab.Open("", opts)
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		wantPrepared := func(want int) {
			t.Helper()
			synctest.Wait()
			unsealed := files(t, disk, "shard_00", ".wab")
			if content, err := disk.Bytes(unsealed[1]); len(content) != want {
				t.Errorf("the prepared segment has %d bytes, want %d: %v", len(content), want, err)
			}
		}
		wantPrepared(256 << 10)
		for _, n := range []int{100, 400_000, 200_000, 200_000} { // one is larger than a first segment
			if err := l.Push(log.Shards()[0], record.Durable, l.Payload(n)); err != nil {
				t.Fatal(err)
			}
		}
		wantPrepared(size)
		verify(t, disk.Image(vfstest.Choice{Keep: vfstest.KeepNone}), l, true, "a power cut")
	})
}

func TestCheckRoomPredictsAnAppend(t *testing.T) {
	for size := 30_000; size < 700_000; size += 41_000 {
		synctest.Test(t, func(t *testing.T) {
			log, err := wab.Open("", wab.Options{FS: vfstest.NewDisk(), MaxBytes: 2 << 20})
			if err != nil {
				t.Fatal(err)
			}
			defer log.Close()
			shard := log.Shards()[0]
			for refusals := 0; refusals < 3; {
				time.Sleep(2 * time.Second) // the preparer tries again, with whatever room is left
				synctest.Wait()
				predicted := shard.CheckRoom(int64(size))
				ticket, err := shard.Append(record.Durable, make([]byte, size))
				if err == nil {
					err = ticket.Wait()
				}
				if !errors.Is(err, predicted) {
					t.Fatalf("%d bytes: predicted %v, got %v", size, predicted, err)
				}
				if err != nil {
					refusals++
				}
			}
		})
	}
}
