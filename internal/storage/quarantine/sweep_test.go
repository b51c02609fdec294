package quarantine

import (
	"errors"
	"path"
	"slices"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/internal/test/sweeptest"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

const (
	skippedStem = "seg_00000001-3967e4a6b0e084f4"
	skippedName = "shard_00/" + skippedStem + segfile.SealedSuffix
)

// withSkippedSegment returns a disk with a segment, and a report that it could not be read.
func withSkippedSegment(t *testing.T) *vfstest.Disk {
	start := vfstest.NewDisk()
	sweeptest.Write(t, start, skippedName, string(intactSegment(t, skippedStem)))
	return sweeptest.Sweep{Start: start, Step: func(fsys vfs.FS) error {
		_, err := Keep(fsys, nil, &segfile.Damage{Segment: skippedName, FirstIndex: 1, Lost: -1, Unreadable: true})
		return err
	}}.Run(t)
}

func moveSkipped(t *testing.T, start *vfstest.Disk) *vfstest.Disk {
	listed := sweeptest.Sweep{Start: start, Step: func(fsys vfs.FS) error {
		return noteOwed(fsys, "shard_00-"+skippedStem)
	}}.Run(t)
	return sweeptest.Sweep{
		Start: listed,
		Step: func(fsys vfs.FS) error {
			// The list is only a second copy, so Move goes on if it cannot write it.
			noList := vfstest.NewInjector(fsys)
			noList.Add(vfstest.Fault{Kinds: vfstest.Mutating, Name: Dir + "/*" + owedSuffix, Err: syscall.ENOSPC})
			_, err := Move(noList, "shard_00", skippedStem, skippedName, segment.Header{})
			return err
		},
		Invariant: sweeptest.Holds(string(intactSegment(t, skippedStem))),
	}.Run(t)
}

func TestKeepCopiesTheDamagedBytes(t *testing.T) {
	start := vfstest.NewDisk()
	sweeptest.Write(t, start, skippedName, "good damaged good")
	d := segfile.Damage{Segment: skippedName, Offset: 5, Length: 7}
	disk := sweeptest.Sweep{Start: start, Step: func(fsys vfs.FS) error {
		src, err := fsys.OpenRead(skippedName)
		if err == nil {
			_, err = Keep(fsys, src, &d)
		}
		return err
	}}.Run(t)
	if got, err := disk.Bytes(path.Join(Dir, d.Name()+bytesSuffix)); string(got) != "damaged" {
		t.Errorf("kept %q, %v", got, err)
	}
}

func TestReclaimHandsOverEachRecordOnce(t *testing.T) {
	accept := func(int, []record.Record) error { return nil }
	reclaim := func(fsys vfs.FS) error {
		_, err := Reclaim(fsys, nil, accept)
		return err
	}
	inShard := withSkippedSegment(t)
	moved := moveSkipped(t, inShard)
	if slices.Contains(moved.Image(vfstest.Choice{Keep: vfstest.KeepNone}).Names(), skippedName) {
		t.Error("a power cut brings the segment back to its shard")
	}
	onlyList := vfstest.NewDisk()
	sweeptest.Write(t, onlyList, Dir+"/shard_00-"+skippedStem+owedSuffix, "")

	for name, start := range map[string]*vfstest.Disk{"in its shard": inShard, "moved": moved, "gone": onlyList} {
		t.Run(name, func(t *testing.T) {
			disk := sweeptest.Sweep{Start: start, Step: reclaim}.Run(t)
			if start == inShard {
				if _, err := Move(disk, "shard_00", skippedStem, skippedName, segment.Header{}); err != nil {
					t.Fatal(err)
				}
			} else {
				if left, _ := disk.ReadDir(Dir); len(left) > 0 {
					t.Errorf("%v is left", left)
				}
				disk = disk.Image(vfstest.Choice{Keep: vfstest.KeepNone})
			}
			if n, err := Reclaim(disk, nil, accept); n != 0 || err != nil {
				t.Errorf("%d records were handed over again, %v", n, err)
			}
		})
	}
}

func TestRecordsThatCannotBeHandedOverStay(t *testing.T) {
	disk := moveSkipped(t, withSkippedSegment(t))
	before := disk.Names()
	_, err := Reclaim(disk, nil, func(int, []record.Record) error { return syscall.ENOSPC })
	if !errors.Is(err, syscall.ENOSPC) || !slices.Equal(disk.Names(), before) {
		t.Errorf("got %v and the files %v, want the error and %v", err, disk.Names(), before)
	}
}
