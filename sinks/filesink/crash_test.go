package filesink

import (
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// lineOf returns the ith test line, which spans several sectors.
func lineOf(i int) string {
	return "begin-" + strconv.Itoa(i) + "-" + strings.Repeat(strconv.Itoa(i%10), 700) + "-end"
}

// deliverAll sends lines [from, to), one per batch, and adds the delivered ones to ledger.
func deliverAll(t *testing.T, s *Sink, from, to int, ledger map[string]bool) {
	t.Helper()
	for i := from; i < to; i++ {
		if s.Deliver(t.Context(), sinktest.BatchOf(lineOf(i)))[0].Verdict == sinks.Delivered {
			ledger[lineOf(i)] = true
		}
	}
}

// verify checks that every line in the ledger is intact in some file, and that no two lines are
// joined.
func verify(t *testing.T, d *vfstest.Disk, ledger map[string]bool) {
	t.Helper()
	found := map[string]bool{}
	for _, name := range d.Names() {
		if !strings.HasPrefix(name, "out") {
			continue
		}
		data, err := d.Bytes(name)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.SplitSeq(string(data), "\n") {
			found[line] = true
			if strings.Count(line, "-end") > 1 {
				t.Errorf("%s: two lines are joined", name)
			}
		}
	}
	for line := range ledger {
		if !found[line] {
			t.Errorf("%.12s was delivered and is in no file", line)
		}
	}
}

// After a power cut at any operation, each of several possible disk images has all delivered lines,
// and the sink can continue on it.
func TestPowerCutAtEachOperation(t *testing.T) {
	opts := Options{Path: "out", Format: FormatLines, RotateBytes: 1800}
	for k := 1; ; k++ {
		disk := vfstest.NewDisk()
		in := vfstest.NewInjector(disk)
		in.Add(vfstest.Fault{At: k, Crash: true})
		ledger := map[string]bool{}
		o := opts
		o.FS = in
		if s, err := New(o); err == nil {
			deliverAll(t, s, 0, 6, ledger)
			_ = s.Close() // fails after the simulated crash
		}
		for seed := range uint64(6) {
			image := disk.Image(vfstest.Choice{
				Keep: vfstest.Keep(seed % 3), Seed: uint64(k)<<8 | seed,
				BothNames: true,
			})
			after := map[string]bool{}
			for line := range ledger {
				after[line] = true
			}
			verify(t, image, after)
			o.FS = image
			s, err := New(o)
			if err != nil {
				t.Fatalf("operation %d, image %d: New after the power cut: %v", k, seed, err)
			}
			deliverAll(t, s, 6, 9, after)
			if !after[lineOf(8)] {
				t.Errorf("operation %d, image %d: the sink did not recover", k, seed)
			}
			if err := s.Close(); err != nil {
				t.Error(err)
			}
			verify(t, image, after)
		}
		if t.Failed() || len(in.Fired()) == 0 {
			return
		}
	}
}

// A sync fails and drops its dirty pages, the next sync succeeds, and then the power fails. No
// delivered line may be lost.
func TestDroppedBytesAreNotDelivered(t *testing.T) {
	for at := 1; at <= 8; at++ {
		disk := vfstest.NewDisk()
		in := vfstest.NewInjector(disk)
		s, err := New(Options{FS: in, Path: "out", Format: FormatLines})
		if err != nil {
			t.Fatal(err)
		}
		in.Add(vfstest.Fault{Kinds: vfstest.SyncData, Name: "out", At: at, Err: syscall.EIO, Drop: true})
		ledger := map[string]bool{}
		deliverAll(t, s, 0, 6, ledger)
		deliverAll(t, s, 0, 6, ledger)
		if len(ledger) != 6 {
			t.Errorf("sync %d failed: %d lines delivered in two rounds, want 6", at, len(ledger))
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
		verify(t, disk.Crash(vfstest.Choice{Keep: vfstest.KeepNone}), ledger)
	}
}
