package quarantine

import (
	"bytes"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab/vfs"
)

// A report says which records of a quarantined segment are still owed. If it cannot be read, the
// segment must stay.
func TestSegmentWithALaterReportIsKept(t *testing.T) {
	const stem = "seg_00000001-3967e4a6b0e084f4"
	disk := vfstest.NewDisk()
	d := segfile.Damage{Segment: "shard_00/" + stem + segfile.SealedSuffix, FirstIndex: 1, Lost: -1, Unreadable: true}
	report, segment := path.Join(Dir, d.Name()+reportSuffix), path.Join(Dir, "shard_00-"+stem+wholeSuffix)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(disk.Mkdir(Dir))
	must(vfs.WriteFile(disk, segment, func(f vfs.File) error {
		_, err := f.WriteAt(intactSegment(t, stem), 0)
		return err
	}))
	_, err := Keep(disk, nil, &d)
	must(err)
	text, err := disk.Bytes(report)
	must(err)
	must(disk.Overwrite(report, 0, bytes.Replace(text, []byte(`"version": 1`), []byte(`"version": 2`), 1)))

	if all, err := List(disk); err != nil || len(all) != 1 || !strings.Contains(all[0].Reason, "version 2") {
		t.Errorf("List: %+v, %v, want a reason that names the version", all, err)
	}
	if _, err := Reclaim(disk, nil, nil); err == nil || !strings.Contains(err.Error(), "version 2") {
		t.Errorf("Reclaim: %v, want an error that names the version", err)
	}
	if !slices.Contains(disk.Names(), segment) {
		t.Error("the segment was removed")
	}
}

func intactSegment(t *testing.T, stem string) []byte {
	t.Helper()
	b, err := os.ReadFile("../../../cmd/weir/e2e/durability/testdata/golden/v1/data/shard_00/" + stem + segfile.SealedSuffix)
	if err != nil {
		t.Fatal(err)
	}
	return b
}
