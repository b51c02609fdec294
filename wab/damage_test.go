package wab_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// groupOffsets returns the offsets of a segment's group headers.
func groupOffsets(t *testing.T, disk *vfstest.Disk, name string) (at []int64) {
	t.Helper()
	b, err := disk.Bytes(name)
	if err != nil {
		t.Fatal(err)
	}
	h, _, err := segment.ParseHeader(b)
	if err != nil {
		t.Fatal(err)
	}
	for off := int64(segment.HeaderBytes); off+segment.GroupHeaderBytes < int64(len(b)); off += 8 {
		if magic := string(b[off : off+4]); (magic == "Wgrp" || magic == "Wpak") &&
			binary.LittleEndian.Uint64(b[off+8:]) == h.Nonce &&
			binary.LittleEndian.Uint64(b[off+16:]) == uint64(off) {
			at = append(at, off)
		}
	}
	return at
}

// damage is one way to damage a segment that has 5 groups of 2 records (100 and 1,500 bytes).
type damage struct {
	name    string
	do      func(d *vfstest.Disk, seg string, groups []int64) error
	missing int // maximum number of lost records
	counted bool
	reports int // minimum number of quarantine reports
}

// maxMissing returns how many records may be lost. Any damage to a packed group loses all of it.
func (d damage) maxMissing() int {
	if *packing != "plain" && *packing != "sources" && d.reports > 0 {
		return max(d.missing, 2)
	}
	return d.missing
}

func damages() []damage {
	return []damage{
		{
			"header, first copy", func(d *vfstest.Disk, seg string, _ []int64) error { return d.FlipBit(seg, 20, 1) },
			0, true, 0,
		},
		{
			"header, first sector", func(d *vfstest.Disk, seg string, _ []int64) error { return d.ZeroSector(seg, 0) },
			0, true, 0,
		},
		{"header, both copies", func(d *vfstest.Disk, seg string, _ []int64) error {
			return errors.Join(d.ZeroSector(seg, 0), d.ZeroSector(seg, 512))
		}, 0, true, 0},
		{"header and first group", func(d *vfstest.Disk, seg string, _ []int64) error {
			return d.Overwrite(seg, 0, make([]byte, 1536))
		}, 2, true, 1},
		{"group header, a bit", func(d *vfstest.Disk, seg string,
			g []int64,
		) error {
			return d.FlipBit(seg, g[1]+30, 5)
		}, 0, true, 1},
		{"group header, all", func(d *vfstest.Disk, seg string, g []int64) error {
			return d.Overwrite(seg, g[1], make([]byte, segment.GroupHeaderBytes))
		}, 0, true, 1},
		{"a length", func(d *vfstest.Disk, seg string, g []int64) error {
			return d.FlipBit(seg, g[2]+segment.GroupHeaderBytes+1, 6)
		}, 1, true, 1},
		{"a length becomes zero", func(d *vfstest.Disk, seg string, g []int64) error {
			return d.Overwrite(seg, g[2]+segment.GroupHeaderBytes, make([]byte, 4))
		}, 1, true, 1},
		{"a payload", func(d *vfstest.Disk, seg string, g []int64) error {
			return d.FlipBit(seg, g[3]+segment.GroupHeaderBytes+50, 0)
		}, 1, true, 1},
		{"the sector where a group begins", func(d *vfstest.Disk, seg string,
			g []int64,
		) error {
			return d.ZeroSector(seg, g[2])
		}, 2, true, 1},
		{"a sector within a record", func(d *vfstest.Disk, seg string,
			g []int64,
		) error {
			return d.ZeroSector(seg, g[2]+1024)
		}, 1, true, 1},
		{"the footer", func(d *vfstest.Disk, seg string, _ []int64) error {
			b, err := d.Bytes(seg)
			return errors.Join(err, d.FlipBit(seg, int64(len(b))-20, 2))
		}, 0, true, 1},
		{
			"cut after a group", func(d *vfstest.Disk, seg string, g []int64) error { return d.Cut(seg, g[4]) },
			2, false, 1,
		},
		{"cut within a group", func(d *vfstest.Disk, seg string,
			g []int64,
		) error {
			return d.Cut(seg, g[4]+200)
		}, 1, false, 1},
		{
			"cut to the header", func(d *vfstest.Disk, seg string, _ []int64) error { return d.Cut(seg, 1024) }, 10,
			false, 1,
		},
		{
			"cut within the header", func(d *vfstest.Disk, seg string, _ []int64) error { return d.Cut(seg, 237) }, 10,
			false, 1,
		},
		{"empty", func(d *vfstest.Disk, seg string, _ []int64) error { return d.Cut(seg, 0) }, 10, false, 1},
		{"gone", func(d *vfstest.Disk, seg string, _ []int64) error {
			return errors.Join(d.Remove(seg), d.SyncDir("shard_00"))
		}, 10, true, 1},
	}
}

// TestDamageIsBounded applies each kind of damage to each of three sealed segments, and to an
// active one.
func TestDamageIsBounded(t *testing.T) {
	for _, dmg := range damages() {
		for _, which := range []string{"first", "middle", "newest", "active"} {
			t.Run(dmg.name+"/"+which, func(t *testing.T) {
				disk, l := sealedLog(t, 3)
				name := files(t, disk, "shard_00", ".wab.sealed")[map[string]int{
					"first": 0, "middle": 1,
					"newest": 2, "active": 2,
				}[which]]
				if which == "active" {
					disk, l = sealedLog(t, 2)
					log := open(t, disk)
					for range 5 {
						mustPush(t, l, log.Shards()[0], record.Durable, 100, 1500)
					}
					disk = disk.Image(vfstest.Choice{Keep: vfstest.KeepNone})
					closeLog(t, log)
					name = activeSegment(t, disk)
				}
				offsets := groupOffsets(t, disk, name)
				if len(offsets) != 5 {
					t.Fatalf("%d groups", len(offsets))
				}
				if err := dmg.do(disk, name, offsets); err != nil {
					t.Fatal(err)
				}
				out := reopen(t, disk, l)
				if out.missing > dmg.maxMissing() {
					t.Errorf("%d records are missing, want at most %d", out.missing, dmg.maxMissing())
				}
				silent := which == "active" && (strings.HasPrefix(dmg.name, "cut") ||
					strings.HasPrefix(dmg.name, "the footer") || strings.HasPrefix(dmg.name, "empty") ||
					dmg.name == "gone")
				if silent {
					// indistinguishable from a torn write or an unused segment; see
					return
				}
				if dmg.counted && out.lost != int64(out.missing) {
					t.Errorf("%d records are missing, %d are counted:%s", out.missing, out.lost, reportTexts(t, disk))
				}
				if reports(t, disk) < dmg.reports || out.missing > 0 && reports(t, disk) == 0 {
					t.Errorf("%d reports in quarantine, want %d", reports(t, disk), dmg.reports)
				}
			})
		}
	}
}

// activeSegment returns the unsealed segment that contains groups.
func activeSegment(t *testing.T, disk *vfstest.Disk) string {
	t.Helper()
	for _, name := range files(t, disk, "shard_00", ".wab") {
		if len(groupOffsets(t, disk, name)) > 0 {
			return name
		}
	}
	t.Fatal("no segment has groups")
	return ""
}

// If the cursor file proves that records at the end of the log were synced, their loss is counted
// exactly, whatever the damage.
func TestSyncedEndIsProved(t *testing.T) {
	for _, dmg := range damages() {
		t.Run(dmg.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk, l := sealedLog(t, 2)
				log := open(t, disk)
				for range 5 {
					mustPush(t, l, log.Shards()[0], record.Durable, 100, 1500)
				}
				advance(2 * time.Second) // the cursor is stored
				disk = disk.Image(vfstest.Choice{Keep: vfstest.KeepNone})
				closeLog(t, log)
				name := activeSegment(t, disk)
				if dmg.name == "the footer" {
					return
				}
				if err := dmg.do(disk, name, groupOffsets(t, disk, name)); err != nil {
					t.Fatal(err)
				}
				out := reopen(t, disk, l)
				if out.missing > dmg.maxMissing() || out.lost != int64(out.missing) {
					t.Errorf("%d records are missing (want at most %d), %d are counted:%s", out.missing,
						dmg.maxMissing(), out.lost, reportTexts(t, disk))
				}
			})
		})
	}
}

// A retired segment gets no footer, so only the cursor file proves its last acked group.
func TestSyncedEndOfARetiredSegmentIsProved(t *testing.T) {
	for _, kind := range []vfstest.Kind{vfstest.WriteAt, vfstest.SyncData} {
		synctest.Test(t, func(t *testing.T) {
			disk, inj, log, l, s := rig(t)
			mustPush(t, l, s, record.Durable, 100)
			inj.Add(vfstest.Fault{Kinds: kind, Name: "shard_00/seg_00000001-*", Err: syscall.EIO, Drop: true})
			if err := l.Push(s, record.Durable, l.Payload(100)); !errors.Is(err, wab.ErrRetired) {
				t.Fatalf("push: %v", err)
			}
			closeLog(t, log)
			disk = disk.Image(vfstest.Choice{Keep: vfstest.KeepNone})
			name := activeSegment(t, disk)
			if err := disk.FlipBit(name, groupOffsets(t, disk, name)[0]+segment.GroupHeaderBytes+50, 1); err != nil {
				t.Fatal(err)
			}
			if out := reopen(t, disk, l); out.missing != 1 || out.lost != 1 {
				t.Errorf("%v: %d records are missing, %d are counted:%s", kind, out.missing, out.lost, reportTexts(t, disk))
			}
		})
	}
}

// An unusable segment is copied to quarantine in full before it is removed, and does not block the
// removal of later segments.
func TestDamagedSegmentIsQuarantinedBeforeRemoval(t *testing.T) {
	for _, sealed := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			disk, l := sealedLog(t, 1)
			if !sealed {
				disk = activeLog(t, disk, l, 4)
			}
			log := open(t, disk)
			mustPush(t, l, log.Shards()[0], record.Durable, 3<<20)
			if !sealed {
				disk = disk.Image(vfstest.Choice{Keep: vfstest.KeepNone})
			}
			closeLog(t, log)
			var name string
			for _, n := range segments(t, disk) {
				if b, err := disk.Bytes(n); err == nil && len(b) > 3<<20 {
					name = n
				}
			}
			size := int64(0)
			if b, err := disk.Bytes(name); err != nil {
				t.Fatal(err)
			} else {
				size = int64(len(b))
			}
			if err := errors.Join(disk.Overwrite(name, 0, make([]byte, 4096)),
				disk.Overwrite(name, size-512, make([]byte, 512))); err != nil {
				t.Fatal(err)
			}
			before, err := disk.Bytes(name)
			if err != nil {
				t.Fatal(err)
			}
			log = open(t, disk)
			mustPush(t, l, log.Shards()[0], record.Durable, 100)
			drain(t, l, log.Shards()[0])
			advance(5 * time.Second)
			if st := log.Shards()[0].Stats(); st.Segments > 1 || exists(disk, name) {
				t.Errorf("sealed %v: %d segments are left: %v", sealed, st.Segments, disk.Names())
			}
			closeLog(t, log)
			kept := files(t, disk, "quarantine", ".bytes")
			if len(kept) != 1 {
				t.Fatalf("sealed %v: quarantined %v, want one file", sealed, kept)
			}
			if b, err := disk.Bytes(kept[0]); err != nil || !bytes.Equal(b, before) {
				t.Errorf("sealed %v: %d bytes were kept (%v), the segment had %d", sealed, len(b), err, size)
			}
		})
	}
}

// The stale contents of a recycled file must not be read as records, even if the header is lost.
func TestRecycledSegmentThatLostItsHeader(t *testing.T) {
	for _, used := range []int{0, 7} {
		synctest.Test(t, func(t *testing.T) {
			disk, l := vfstest.NewDisk(), NewLedger()
			log := open(t, disk)
			s := log.Shards()[0]
			for range 3 {
				for range 7 {
					mustPush(t, l, s, record.Durable, 8800) // fills a segment
				}
				drain(t, l, s)
				advance(2 * time.Second)
			}
			if used > 0 {
				for range 7 {
					mustPush(t, l, s, record.Durable, 8800) // goes into the next, recycled segment
				}
			}
			image := disk.Image(vfstest.Choice{Keep: vfstest.KeepNone})
			closeLog(t, log)
			for _, name := range segments(t, image) {
				d := image.Clone()
				if err := errors.Join(d.ZeroSector(name, 0), d.ZeroSector(name, 512)); err != nil {
					t.Fatal(err)
				}
				if got, want := countOffline(t, d), countOffline(t, image); got != want {
					t.Errorf("header of %s lost: the offline tools find %d records, want %d", name, got, want)
				}
				log := open(t, d)
				read, err := ReadAll(log.Shards()[0])
				if err != nil {
					t.Fatal(err)
				}
				if loss, err := l.Check(read, false); err != nil || loss.Missing > 0 {
					t.Errorf("%d groups, header of %s lost: %v, %d records are missing", used, name, err, loss.Missing)
				}
				closeLog(t, log)
			}
		})
	}
}

// TestCutAtEveryByte truncates a sealed segment at every offset, including within group padding.
// The groups before the cut must be readable immediately.
func TestCutAtEveryByte(t *testing.T) {
	disk, l := vfstest.NewDisk(), NewLedger()
	log := open(t, disk)
	for i := range 4 {
		mustPush(t, l, log.Shards()[0], record.Durable, 11+i, 30)
	}
	closeLog(t, log)
	name := segments(t, disk)[0]
	offsets := groupOffsets(t, disk, name)
	b, err := disk.Bytes(name)
	if err != nil {
		t.Fatal(err)
	}
	for n := 0; n < len(b); n++ {
		d := disk.Clone()
		if err := d.Cut(name, int64(n)); err != nil {
			t.Fatal(err)
		}
		inj := vfstest.NewInjector(d)
		// Prevent sealing, which would extend the file.
		inj.Add(vfstest.Fault{Kinds: vfstest.Open, Name: "shard_00/seg_*", Err: syscall.EMFILE, Sticky: true})
		log := open(t, inj)
		read, err := ReadAll(log.Shards()[0])
		if err != nil {
			t.Fatalf("cut at %d: %v", n, err)
		}
		_ = log.Close() // reports the failed seal
		whole := 0      // records in the groups that end before the cut
		for _, at := range offsets[1:] {
			if at <= int64(n) {
				whole += 2
			}
		}
		if _, err := l.Check(read, false); err != nil || len(read) < whole {
			t.Fatalf("cut at %d: %v, %d records, want %d at least", n, err, len(read), whole)
		}
	}
}

// No record is lost because of a stale, torn, foreign, empty, truncated or future cursor.
func TestCursorIsAHint(t *testing.T) {
	slot := func(generation, instance, shard, seg, index uint64) []byte {
		return appendSlot(generation, instance, shard, seg, index, 3)
	}
	for _, test := range []struct {
		name   string
		cursor func(instance uint64) []byte
	}{
		{"empty", func(uint64) []byte { return nil }},
		{"zeros", func(uint64) []byte { return make([]byte, 8192) }},
		{"garbage", func(uint64) []byte { return bytes.Repeat([]byte{0xa5}, 8192) }},
		{"cut", func(i uint64) []byte { return slot(1, i, 0, 2, 3)[:50] }},
		{"from another directory", func(i uint64) []byte { return slot(1, i+1, 0, 9, 9) }},
		{"from another shard", func(i uint64) []byte { return slot(1, i, 1, 9, 9) }},
		{"from the future", func(i uint64) []byte { return slot(1, i, 0, 1<<40, 1) }},
		{"of zero", func(i uint64) []byte { return slot(1, i, 0, 0, 0) }},
		{"before all segments", func(i uint64) []byte { return slot(1, i, 0, 1, 0) }},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk, l := sealedLog(t, 2)
				log := open(t, disk)
				instance := log.Instance()
				closeLog(t, log)
				if exists(disk, "shard_00/cursor") {
					if err := disk.Remove("shard_00/cursor"); err != nil {
						t.Fatal(err)
					}
				}
				put(t, disk, "shard_00/cursor", test.cursor(instance))
				log = open(t, disk)
				s := log.Shards()[0]
				mustPush(t, l, s, record.Durable, 100)
				advance(2 * time.Second)
				closeLog(t, log)
				out := reopen(t, disk, l)
				if out.missing > 0 || out.lost > 0 || len(out.read) != 21 {
					t.Errorf("%d records, %d missing, %d counted as lost", len(out.read), out.missing, out.lost)
				}
			})
		})
	}
}

// Every shard on disk is read, regardless of the configured count.
func TestFewerAndMoreShards(t *testing.T) {
	disk, l := vfstest.NewDisk(), NewLedger()
	for _, shards := range []int{3, 1, 4, 2} {
		opts := crashOptions()
		opts.FS, opts.Shards, opts.MaxBytes = disk, shards, int64(shards)<<20
		opts.SegmentBytes = int64(shards) * 64 << 10
		log, err := wab.Open("", opts)
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range log.Writable() {
			mustPush(t, l, s, record.Durable, 200, 300)
		}
		for _, s := range log.Shards()[shards:] {
			if _, err := s.Append(record.Durable, []byte("x")); !errors.Is(err, wab.ErrClosed) {
				t.Errorf("a read-only shard: %v", err)
			}
		}
		closeLog(t, log)
	}
	if out := reopen(t, disk, l); out.missing > 0 || len(out.read) != 20 {
		t.Errorf("%d records, %d missing", len(out.read), out.missing)
	}
}

// A damaged or missing instance file is replaced. Existing records stay readable and keep their
// ids.
func TestInstanceFile(t *testing.T) {
	for name, do := range map[string]func(d *vfstest.Disk) error{
		"gone":    func(d *vfstest.Disk) error { return d.Remove("instance") },
		"empty":   func(d *vfstest.Disk) error { return d.Cut("instance", 0) },
		"flipped": func(d *vfstest.Disk) error { return d.FlipBit("instance", 3, 7) },
		"zero":    func(d *vfstest.Disk) error { return d.Overwrite("instance", 0, []byte("0000000000000000")) },
	} {
		t.Run(name, func(t *testing.T) {
			disk, l := sealedLog(t, 2)
			if err := do(disk); err != nil {
				t.Fatal(err)
			}
			log := open(t, disk)
			mustPush(t, l, log.Shards()[0], record.Durable, 10)
			closeLog(t, log)
			if out := reopen(t, disk, l); out.missing > 0 || out.damaged > 0 {
				t.Errorf("%d records are missing, %d damaged ranges", out.missing, out.damaged)
			}
			if _, err := disk.Bytes("instance.damaged-1"); err != nil && name != "gone" {
				t.Errorf("the damaged file is not kept: %v", err)
			}
		})
	}
}

// Unrecognized files are never deleted, changed or delivered, and their numbers are not reused.
func TestForeignFilesStay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, l := sealedLog(t, 2)
		sealed := files(t, disk, "shard_00", ".wab.sealed")
		stem := strings.TrimSuffix(sealed[1], ".wab.sealed")
		other := stem[:len(stem)-16] + "0000000000000001.wab.sealed" // same number, different run
		content := bytes.Repeat([]byte("not ours"), 1000)
		foreign := []string{
			"shard_00/README", "shard_00/seg_", "shard_00/seg_00000900" + stem[len("shard_00/seg_00000000"):] +
				".bak", "shard_00/.hidden",
			"shard_00/seg_7-1.wab", "shard_00/cursor.old", "quarantine/note", "other", "shard_99x", other,
		}
		for _, name := range foreign {
			put(t, disk, name, content)
		}
		log := open(t, disk)
		s := log.Shards()[0]
		mustPush(t, l, s, record.Durable, 10)
		if out := log.Shards()[0].Stats(); out.Ignored == 0 || len(out.Faults) == 0 {
			t.Errorf("the foreign files are not reported: %+v", out)
		}
		read := drain(t, l, s)
		if seg := read[len(read)-1].Segment; !strings.Contains(seg, "seg_00000901") &&
			!strings.Contains(seg, "seg_00000902") {
			t.Errorf("the next segment is %s, the highest number was 900", seg)
		}
		advance(3 * time.Second)
		closeLog(t, log)
		for _, name := range foreign {
			if b, err := disk.Bytes(name); err != nil || !bytes.Equal(b, content) {
				t.Errorf("%s was changed or removed: %v", name, err)
			}
		}
		if out := reopen(t, disk, l); out.missing > 0 {
			t.Errorf("%d records are missing", out.missing)
		}
	})
}

// Open must fail without changing anything. Reading a renamed segment would change its record ids,
// and skipping it would later make it look confirmed.
func TestRenamedSegmentIsRefused(t *testing.T) {
	disk, l := sealedLog(t, 3)
	name := files(t, disk, "shard_00", ".wab.sealed")[1]
	wrong := strings.Replace(name, "seg_0000000", "seg_0000010", 1)
	if err := errors.Join(disk.Rename(name, wrong), disk.SyncDir("shard_00")); err != nil {
		t.Fatal(err)
	}
	before := disk.Names()
	opts := crashOptions()
	opts.FS = disk
	_, err := wab.Open("", opts)
	if corrupt := (*segfile.CorruptError)(nil); !errors.As(err, &corrupt) || corrupt.Segment != wrong {
		t.Fatalf("Open: %v", err)
	}
	if after := disk.Names(); strings.Join(after, " ") != strings.Join(before, " ") {
		t.Errorf("the directory was changed: %v", after)
	}
	if err := errors.Join(disk.Rename(wrong, name), disk.SyncDir("shard_00")); err != nil {
		t.Fatal(err)
	}
	if out := reopen(t, disk, l); out.missing > 0 {
		t.Errorf("%d records are missing", out.missing)
	}
}

// This test uses a real directory.
func TestSymlinksAreNotFollowed(t *testing.T) {
	target := filepath.Join(t.TempDir(), "target")
	if err := os.WriteFile(target, []byte("not ours"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{
		"LOCK", "instance", "shard_00/cursor",
		"shard_00/seg_00000009-0123456789abcdef.wab", "shard_00/seg_00000009-0123456789abcdef.wab.sealed",
		"shard_00", "quarantine",
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			if err := os.MkdirAll(filepath.Join(dir, filepath.Dir(name)), 0o700); err != nil {
				t.Fatal(err)
			}
			to := target
			if !strings.Contains(name, "/") && (name == "shard_00" || name == "quarantine") {
				to = filepath.Dir(target)
			}
			if err := os.Symlink(to, filepath.Join(dir, name)); err != nil {
				t.Fatal(err)
			}
			opts := crashOptions()
			opts.RetryInterval = time.Millisecond
			log, err := wab.Open(dir, opts)
			if err == nil {
				closeLog(t, log)
			}
			if b, err := os.ReadFile(target); err != nil || string(b) != "not ours" {
				t.Errorf("the target of the link was changed: %q, %v", b, err)
			}
			if entries, err := os.ReadDir(filepath.Dir(target)); err != nil || len(entries) != 1 {
				t.Errorf("the directory of the target: %v, %v", entries, err)
			}
			if fi, err := os.Lstat(filepath.Join(dir, name)); err != nil || fi.Mode()&os.ModeSymlink == 0 {
				t.Errorf("the link is gone: %v", err)
			}
		})
	}
}

// TestDamageStatistics flips random bits in small and large groups of sealed and active segments.
func TestDamageStatistics(t *testing.T) {
	disk, l := vfstest.NewDisk(), NewLedger()
	rng := rand.New(rand.NewPCG(1, 2))
	batch := func(s *wab.Shard) {
		var payloads [][]byte
		for range 1 + rng.IntN(2)*rng.IntN(40) {
			payloads = append(payloads, l.Payload(1+rng.IntN(1+rng.IntN(1500))))
		}
		if err := l.Push(s, record.Durable, payloads...); err != nil {
			t.Fatal(err)
		}
	}
	for range 3 {
		log := open(t, disk)
		for range 12 {
			batch(log.Shards()[0])
		}
		closeLog(t, log)
	}
	log := open(t, disk)
	for range 12 {
		batch(log.Shards()[0])
	}
	image := disk.Image(vfstest.Choice{Keep: vfstest.KeepNone})
	closeLog(t, log)
	flips, maxMissing := 1000/stride(), 1
	if *packing != "plain" && *packing != "sources" {
		maxMissing = 40 // a group
	}
	cost := map[int]int{}
	uncounted := 0
	segs := segments(t, image)
	for i := range flips {
		d := image.Clone()
		name := segs[rng.IntN(len(segs))]
		b, err := d.Bytes(name)
		if err != nil {
			t.Fatal(err)
		}
		used := len(bytes.TrimRight(b, "\x00"))
		bit := rng.IntN(8 * used)
		if err := d.FlipBit(name, int64(bit/8), uint(bit%8)); err != nil {
			t.Fatal(err)
		}
		read, stats, err := Reopen(d, crashOptions())
		if err != nil {
			t.Fatalf("flip %d, bit %d of %s: %v", i, bit, name, err)
		}
		loss, err := l.Check(read, false)
		if err != nil {
			t.Fatalf("flip %d, bit %d of %s: %v", i, bit, name, err)
		}
		cost[loss.Missing]++
		if stats[0].Lost != int64(loss.Missing) {
			uncounted++
		}
		if loss.Missing > maxMissing {
			t.Errorf("flip %d, bit %d of %s: %d records are missing", i, bit, name, loss.Missing)
		}
	}
	t.Logf("%d flips over %d records; records lost by flip: %v; not counted exactly: %d", flips, l.Acked(), cost,
		uncounted)
	if cost[0] > flips*3/4 {
		t.Errorf("want many flips that hit a record: %v", cost)
	}
}

// appendSlot encodes a cursor slot with a valid checksum.
func appendSlot(generation, instance, shard, seg, index, highest uint64) []byte {
	b := []byte("weir-cur")
	for _, v := range []uint64{generation, instance, shard, seg, index, highest, 0, 0, 0} {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	return binary.LittleEndian.AppendUint32(b, checksum(b))
}

// Damage must not make the surviving records look older, or they could expire undelivered.
func TestDamageNeverAgesRecords(t *testing.T) {
	for i := range 6 {
		group, crashed := i%3, i >= 3
		synctest.Test(t, func(t *testing.T) {
			disk, l := vfstest.NewDisk(), NewLedger()
			log := open(t, disk)
			var appended []time.Time
			for range 3 {
				advance(time.Minute)
				appended = append(appended, time.Now())
				mustPush(t, l, log.Shards()[0], record.Durable, 100)
			}
			if crashed {
				disk = disk.Image(vfstest.Choice{Keep: vfstest.KeepNone})
			}
			closeLog(t, log)
			name := segments(t, disk)[0]
			if err := disk.FlipBit(name, groupOffsets(t, disk, name)[group]+30, 5); err != nil {
				t.Fatal(err)
			}
			log = open(t, disk)
			defer closeLog(t, log)
			read, err := ReadAll(log.Shards()[0])
			if err != nil || len(read) < 2 {
				t.Fatalf("got %d records, %v, want at least 2", len(read), err)
			}
			for _, r := range read {
				if want := appended[r.Index-1]; r.Appended.Before(want) {
					t.Errorf("group %d damaged: record %d has time %v, want at least %v",
						group, r.Index, r.Appended, want)
				}
			}
		})
	}
}
