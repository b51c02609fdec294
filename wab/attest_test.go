package wab_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/internal/storage/chain"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// runAttested opens a log with Attest, writes and seals n segments, and closes it. If deliver is
// set, it also confirms the oldest segment.
func runAttested(t *testing.T, disk vfs.FS, n int, deliver bool) {
	t.Helper()
	opts := crashOptions()
	opts.FS, opts.Attest = disk, true
	log, err := wab.Open("", opts)
	if err != nil {
		t.Fatal(err)
	}
	s, l := log.Shards()[0], NewLedger()
	for range n {
		mustPush(t, l, s, record.Durable, 100, 1500)
		if err := s.Seal(); err != nil {
			t.Fatal(err)
		}
	}
	if deliver {
		at, _ := s.Cursor()
		s.Confirm(wab.Position{Segment: max(at.Segment, s.SegmentStates(100)[0].Number) + 1, Index: 1}, nil)
	}
	// Close may be the first to notice a broken chain.
	if err := log.Close(); err != nil && !strings.Contains(err.Error(), "the chain is broken") {
		t.Fatalf("Close: %v", err)
	}
}

func head(t *testing.T, disk *vfstest.Disk) chain.Sum {
	t.Helper()
	c, err := chain.Read(disk, "shard_00")
	if err != nil {
		t.Fatal(err)
	}
	return c.Head()
}

// Removal after delivery is not a fault. Verify reports every other change, both immediately and
// after a restart, unless the change prevents the log from opening.
func TestEvidenceDetectsTampering(t *testing.T) {
	const refused = "the log does not open"
	move := func(d *vfstest.Disk, from, to string) error {
		return errors.Join(d.Rename(from, to), d.SyncDir("shard_00"))
	}
	for name, tc := range map[string]struct {
		tamper func(d *vfstest.Disk, segs []string) error
		want   string // substring of the single expected fault; empty for none
		after  string // the same after a restart
	}{
		"nothing": {func(*vfstest.Disk, []string) error { return nil }, "", ""},
		"a bit": {
			func(d *vfstest.Disk, segs []string) error { return d.FlipBit(segs[1], 1100, 3) },
			"was changed", "was changed",
		},
		"a segment removed": {
			func(d *vfstest.Disk, segs []string) error { return d.Remove(segs[1]) },
			"was removed, but not by weir", "was removed: missing at startup at",
		},
		"a segment with the contents of another one": {
			func(d *vfstest.Disk, segs []string) error {
				b, err := d.Bytes(segs[1])
				return errors.Join(err, d.Remove(segs[2]), putFile(d, segs[2], b))
			}, "was swapped: it has the contents of segment", refused,
		},
		"a segment added": {
			func(d *vfstest.Disk, _ []string) error { // from another log
				other := vfstest.NewDisk()
				runAttested(t, other, 9, false)
				all := files(t, other, "shard_00", ".wab.sealed")
				b, err := other.Bytes(all[8])
				return errors.Join(err, putFile(d, all[8], b))
			}, "was added: not sealed by weir", "was added: found at startup at",
		},
		"an entry changed": {
			func(d *vfstest.Disk, _ []string) error { return d.FlipBit("shard_00/chain.00000001", 80, 1) },
			"entry 1 was changed", "entry 1 was changed",
		},
		"a file of the chain moved": {
			func(d *vfstest.Disk, _ []string) error {
				return move(d, "shard_00/chain.00000001", "shard_00/chain.00000009")
			}, "does not continue the previous file", "does not continue the previous file",
		},
	} {
		t.Run(name, func(t *testing.T) {
			disk := vfstest.NewDisk()
			runAttested(t, disk, 3, true)
			runAttested(t, disk, 2, false)
			if err := tc.tamper(disk, files(t, disk, "shard_00", ".wab.sealed")); err != nil {
				t.Fatal(err)
			}
			check := func(want string) {
				t.Helper()
				faults, err := chain.Verify(disk, 0, chain.Sum{})
				if err != nil || len(faults) != min(len(want), 1) || want != "" && !strings.Contains(faults[0], want) {
					t.Errorf("faults %q, %v; want one with %q", faults, err, want)
				}
			}
			check(tc.want)
			if tc.after == refused {
				return
			}
			runAttested(t, disk, 1, false)
			check(tc.after)
		})
	}
}

func putFile(d *vfstest.Disk, name string, b []byte) error {
	f, err := d.Create(name)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(b, 0)
	return errors.Join(err, f.SyncData(), f.Close(), d.SyncDir("shard_00"))
}

// An entry whose write fails is retried.
func TestEvidenceSurvivesFailedWrites(t *testing.T) {
	for _, kind := range []vfstest.Kind{vfstest.Create, vfstest.WriteAt, vfstest.SyncData} {
		for at := range 12 {
			disk := vfstest.NewDisk()
			faults := vfstest.NewInjector(disk)
			faults.Add(vfstest.Fault{Kinds: kind, Name: "shard_00/chain.*", At: at, Err: syscall.EIO})
			runAttested(t, faults, 3, true)
			disk = disk.Image(vfstest.Choice{Keep: vfstest.KeepNone})
			for _, when := range []string{"after a power cut", "after another start"} {
				if found, err := chain.Verify(disk, 0, chain.Sum{}); err != nil || len(found) > 0 {
					t.Errorf("%v %d failed, %s: %q, %v", kind, at, when, found, err)
				}
				runAttested(t, disk, 1, false)
			}
		}
	}
}

// A saved head stays in the chain as it grows, but is not in a rebuilt chain. Faults before the
// saved head are not reported again.
func TestSavedHeadProvesTheChain(t *testing.T) {
	disk := vfstest.NewDisk()
	runAttested(t, disk, 3, false)
	if err := disk.Remove(files(t, disk, "shard_00", ".wab.sealed")[1]); err != nil {
		t.Fatal(err)
	}
	runAttested(t, disk, 1, false) // records the missing segment
	kept := head(t, disk)
	runAttested(t, disk, 1, false)
	c, err := chain.Read(disk, "shard_00")
	if err != nil || !c.Has(kept) {
		t.Errorf("the saved head is not in the chain: %v", err)
	}
	for since, want := range map[chain.Sum]int{{}: 1, kept: 0} {
		if faults, err := chain.Verify(disk, 0, since); err != nil || len(faults) != want {
			t.Errorf("since %v: %q, %v, want %d", since, faults, err, want)
		}
	}
	for _, name := range disk.Names() {
		if strings.Contains(name, "/chain.") {
			if err := disk.Remove(name); err != nil {
				t.Fatal(err)
			}
		}
	}
	runAttested(t, disk, 1, false)
	if c, err := chain.Read(disk, "shard_00"); err != nil || c.Has(kept) {
		t.Errorf("a rebuilt chain has the old head: %v", err)
	}
}

// The oldest chain files are trimmed, and the rest still verifies.
func TestEvidenceIsBounded(t *testing.T) {
	disk := vfstest.NewDisk()
	if err := disk.Mkdir("shard_00"); err != nil {
		t.Fatal(err)
	}
	l, err := chain.Open(disk, "shard_00", 0)
	if err != nil {
		t.Fatal(err)
	}
	const segments = 20_000
	var first chain.Sum
	for n := range uint64(segments) {
		for _, kind := range []chain.Kind{chain.Sealed, chain.Removed} {
			if err := l.Append(chain.Entry{Kind: kind, Number: n + 1}); err != nil {
				t.Fatal(err)
			}
		}
		if n == 0 {
			first, _ = l.Head()
		}
	}
	last, entries := l.Head()
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	c, err := chain.Read(disk, "shard_00")
	if err != nil || c.Head() != last || entries != 2*segments || c.Has(first) || len(c.Entries) > 10_000 {
		t.Errorf("%d of %d entries are kept, %v", len(c.Entries), entries, err)
	}
	if names := disk.Names(); len(names) > 12 {
		t.Errorf("%d files: %v", len(names), fmt.Sprint(slices.Compact(names)))
	}
}
