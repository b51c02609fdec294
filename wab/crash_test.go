package wab_test

import (
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/weir-agent/weir/internal/storage/chain"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// packing selects the group encoding for these tests. make crash runs them with every value.
var packing = flag.String("packing", "plain", "plain, sources, wide, compressed, encrypted or both")

// retention is for the tests of crashes and faults. Tests that count files expect it to be off.
var retention = flag.Duration("retention", 0, "Options.Retention")

func crashOptions() wab.Options {
	var keys [][]byte
	if *packing == "encrypted" || *packing == "both" {
		keys = append(keys, make([]byte, segment.KeyBytes))
	}
	codec, err := segment.NewCodec(*packing == "compressed" || *packing == "both", keys...)
	if err != nil {
		panic(err)
	}
	return wab.Options{
		SegmentBytes: 64 << 10, MinFreeBytes: -1, MaxBytes: 64 << 20, Codec: codec, Sources: *packing != "plain",
		Attest: *packing != "plain", WideSources: *packing == "wide", Retention: *retention,
	}
}

// scenario exercises every mutating operation: append, rotate, seal, confirm, recycle and close.
// Like a daemon, it continues after errors.
func scenario(fsys vfs.FS, l *Ledger) error {
	for round := range 2 {
		opts := crashOptions()
		opts.FS = fsys
		log, err := wab.Open("", opts)
		if err != nil {
			return err
		}
		s := log.Shards()[0]
		from, _ := s.Cursor()
		r := s.NewReader(from)
		for i := range 12 {
			tier := record.Durable
			if i%4 == 3 {
				tier = record.Buffered
			}
			var batch [][]byte
			for range 1 + i%3 {
				batch = append(batch, l.Payload(100+i*900))
			}
			_ = l.Push(s, tier, batch...)
			if i%5 == 4 {
				// The next call retries a failed read.
				read, _ := r.Next(nil, 6, 1<<20, wab.Position{})
				l.Confirm(read)
				s.Confirm(r.Position(), nil)
			}
			synctest.Wait()
		}
		if round == 0 {
			_ = l.Push(s, record.Durable, l.Payload(70<<10)) // larger than a segment
		}
		err = errors.Join(r.Close(), log.Close())
		if err != nil && errors.Is(err, vfstest.ErrCrashed) {
			return err
		}
	}
	return nil
}

// images returns a sample of the states that a power cut can leave.
func images(k int) map[string]vfstest.Choice {
	out := map[string]vfstest.Choice{
		"none": {Keep: vfstest.KeepNone},
		"all":  {Keep: vfstest.KeepAll},
	}
	for i := range 3 {
		out[fmt.Sprint("some", i)] = vfstest.Choice{
			Keep: vfstest.KeepSome, Seed: uint64(k*10 + i), Garbage: i == 2,
			BothNames: i == 1,
		}
	}
	return out
}

// verify opens an image twice, and checks the ledger each time.
func verify(t *testing.T, disk *vfstest.Disk, l *Ledger, powerCut bool, what string) {
	t.Helper()
	for again := range 2 {
		if crashOptions().Attest && !strings.Contains(what, "(drop)") {
			faults, err := chain.Verify(disk, 0, chain.Sum{})
			if err != nil && !errors.Is(err, fs.ErrNotExist) || len(faults) > 0 { // a false alarm
				t.Fatalf("%s, opening %d: the chain reports %q, %v", what, again, faults, err)
			}
		}
		read, stats, err := Reopen(disk, crashOptions())
		if err != nil {
			t.Fatalf("%s, opening %d: %v", what, again, err)
		}
		loss, err := l.Check(read, powerCut)
		if err != nil || loss.Missing > 0 {
			t.Fatalf("%s, opening %d: %v, %d lost: %s\n%v\n%+v", what, again, err, loss.Missing, loss.First,
				disk.Names(), stats)
		}
		for _, st := range stats {
			// Nothing is damaged here, so any reported loss is a false alarm.
			if st.Lost > 0 {
				t.Fatalf("%s, opening %d: %d records are counted as lost: %s", what, again, st.Lost,
					reportTexts(t, disk))
			}
		}
	}
}

func TestCrashAtEveryOperation(t *testing.T) {
	var points, acked atomic.Int64
	for k := 1; ; k += stride() {
		fired := false
		synctest.Test(t, func(t *testing.T) {
			disk := vfstest.NewDisk()
			inj := vfstest.NewInjector(disk)
			inj.Add(vfstest.Fault{Kinds: vfstest.Mutating, At: k, Crash: true})
			l := NewLedger()
			_ = scenario(inj, l)
			fired = len(inj.Fired()) > 0
			acked.Add(int64(l.Acked()))
			for name, choice := range images(k) {
				verify(t, disk.Image(choice), l, true, fmt.Sprintf("crash at operation %d, image %s", k, name))
				points.Add(1)
			}
			verify(t, disk.Kill(), l, false, fmt.Sprintf("kill at operation %d", k))
			points.Add(1)
		})
		if !fired {
			break
		}
	}
	t.Logf("%d crash points, %d records acked", points.Load(), acked.Load())
	if int(points.Load()) < 300/stride() || int(acked.Load()) < 1000/stride() {
		t.Errorf("insufficient coverage: %d crash points, %d records acked", points.Load(), acked.Load())
	}
}

func TestFailEveryOperation(t *testing.T) {
	for cause, kinds := range map[error][]string{ // the resulting state does not depend on the errno
		syscall.EIO: {"plain", "short", "drop", "late"}, syscall.ENOSPC: {
			"plain",
			"short",
		}, syscall.EMFILE: {"plain"}, syscall.EROFS: {"plain"},
	} {
		for _, kind := range kinds {
			t.Run(fmt.Sprintf("%v/%s", cause, kind), func(t *testing.T) {
				if cause != syscall.EIO {
					testtier.Extended(t)
				}
				for k := 1; ; k += stride() {
					fired := false
					synctest.Test(t, func(t *testing.T) {
						disk := vfstest.NewDisk()
						inj := vfstest.NewInjector(disk)
						f := vfstest.Fault{Kinds: vfstest.Mutating, At: k, Err: cause}
						switch kind {
						case "short":
							f.Kinds, f.Short = vfstest.WriteAt, 100
						case "drop":
							f.Kinds, f.Drop = vfstest.SyncData, true
						case "late":
							f.Late = true
						}
						inj.Add(f)
						l := NewLedger()
						err := scenario(inj, l)
						fired = len(inj.Fired()) > 0
						what := fmt.Sprintf("%v (%s) at operation %d %v (scenario: %v)", cause, kind, k,
							inj.Fired(), err)
						for name, choice := range images(k) {
							verify(t, disk.Image(choice), l, true, what+", image "+name)
						}
						verify(t, disk.Kill(), l, false, what+", kill")
					})
					if !fired {
						break
					}
				}
			})
		}
	}
}
