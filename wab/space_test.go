package wab_test

import (
	"errors"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// On a full copy-on-write file system, even overwriting the cursor needs space, so confirmed
// segments are truncated first. A crash in between must not lose or redeliver records, or report
// damage.
func TestConfirmedSegmentsAreTruncatedToSaveCursor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, l := sealedLog(t, 4)
		inj := vfstest.NewInjector(disk)
		log := open(t, inj)
		s := log.Shards()[0]
		advance(time.Second)
		inj.Add(vfstest.Fault{Kinds: vfstest.WriteAt, Name: "shard_00/cursor", Err: syscall.ENOSPC, Sticky: true})
		drain(t, l, s)
		advance(time.Minute)
		if faults := s.Stats().Faults; len(faults) == 0 {
			t.Error("the cursor is not saved, and nothing says so")
		}
		for _, name := range append(files(t, disk, "shard_00", ".sealed"), files(t, disk, "shard_00", ".spare")...) {
			if b, err := disk.Bytes(name); err != nil || len(b) > 0 {
				t.Errorf("%s still takes %d bytes, %v", name, len(b), err)
			}
		}
		if out := reopen(t, disk.Image(vfstest.Choice{Keep: vfstest.KeepNone}), l); len(out.read) > 0 ||
			out.damaged > 0 {
			t.Errorf("after a power cut %d records are redelivered, %d damaged ranges are reported", len(out.read),
				out.damaged)
		}
		inj.Clear()
		advance(time.Minute)
		if names := files(t, disk, "shard_00", ".spare"); len(names) > 0 {
			t.Errorf("%v are left after the cursor was stored", names)
		}
		closeLog(t, log)
	})
}

// MaxBytes also covers retired, prepared and spare files.
func TestMaxBytesBoundsAllSegmentFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, l := vfstest.NewDisk(), NewLedger()
		inj := vfstest.NewInjector(disk)
		opts := crashOptions()
		opts.FS, opts.MaxBytes = inj, 2<<20
		log, err := wab.Open("", opts)
		if err != nil {
			t.Fatal(err)
		}
		s := log.Shards()[0]
		full := 0
		for i := range 600 {
			if i%7 == 0 { // each failed sync retires a file
				inj.Add(vfstest.Fault{Kinds: vfstest.SyncData, Name: "shard_00/*", Err: syscall.EIO})
			}
			if err := l.Push(s, record.Durable, l.Payload(9000)); errors.Is(err, wab.ErrFull) {
				full++
			} else if err != nil {
				advance(time.Minute) // wait for a new segment
			}
			if i%300 == 299 { // the log is full by now
				drain(t, l, s)
				advance(time.Minute)
			}
			entries, err := disk.ReadDir("shard_00")
			if err != nil {
				t.Fatal(err)
			}
			sum := int64(0)
			for _, e := range entries {
				sum += e.Size
			}
			if sum > opts.MaxBytes+8192 { // allow for the cursor file
				t.Fatalf("push %d: the files take %d bytes, max_bytes is %d", i, sum, opts.MaxBytes)
			}
		}
		if full == 0 {
			t.Error("the log was never full")
		}
		closeLog(t, log)
	})
}

// A reader that keeps up must not leave the log zero-filling new files until the cursor is next
// due.
func TestSteadyLoadReusesItsFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, _, log, l, s := rig(t)
		for i := range 40 { // no time passes, and each record fills a segment
			mustPush(t, l, s, record.Durable, 40<<10)
			drain(t, l, s)
			synctest.Wait()
			if held := append(segments(t, disk), files(t, disk, "shard_00", ".spare")...); len(held) > 3 {
				t.Fatalf("after push %d the log has %d files, want at most 3: %v", i, len(held), held)
			}
		}
		reopen(t, disk.Image(vfstest.Choice{Keep: vfstest.KeepNone}), l)
		closeLog(t, log)
	})
}
