package drain

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

var writeGolden = flag.String("write-golden", "", "directory to write a new golden directory to")

func openDirs(t *testing.T, dir string) *fixture {
	t.Helper()
	var disks []vfs.FS
	for _, name := range []string{"log", "letters"} {
		if err := os.MkdirAll(filepath.Join(dir, name), 0o700); err != nil {
			t.Fatal(err)
		}
		disk, err := vfs.OpenDir(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = disk.Close() })
		disks = append(disks, disk)
	}
	return openFixture(t, disks[0], disks[1], 1)
}

// testdata/parked has version 2 of the cursor and of a letter. Of six records, the second, third and
// fifth are finished ahead of the cursor. One letter is final, and two are parked.
func TestGoldenRangesAndParkedLettersOpenWhole(t *testing.T) {
	if *writeGolden != "" {
		writeParked(t, *writeGolden)
	}
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata/parked")); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		b := openDirs(t, dir)
		var states []string
		for _, l := range b.letters() {
			states = append(states, fmt.Sprintf("%s: %s %d", l.Payload, l.State(), l.Strikes))
		}
		if want := []string{"letter 0: final 0", "letter 1: parked 0", "letter 2: parked 14"}; !slices.Equal(states, want) {
			t.Errorf("letters %q, want %q", states, want)
		}
		s := scripted(acceptAll)
		b.run(s, Options{})
		advance(time.Second)
		s.wantOnce(t, []string{"r00000", "r00003", "r00005", "letter 1", "letter 2"})
		if st := b.shard(0); st.FinishedEarlier != 3 || b.log.Shards()[0].Stats().BacklogRecords != 0 {
			t.Errorf("%+v", st)
		}
		b.close()
	})
}

func writeParked(t *testing.T, dir string) {
	b := openDirs(t, dir)
	b.push(0, numbered(0, 6)...)
	at := func(i uint64) wab.Position { return wab.Position{Segment: 1, Index: i} }
	b.log.Shards()[0].ConfirmRanges(at(1), []wab.Position{at(7)}, []wab.Range{{From: at(2), To: at(4)}, {From: at(5), To: at(6)}})
	for i, l := range []deadletter.Letter{{}, {Parked: true}, {Parked: true, Strikes: deadletter.MaxStrikes}} {
		l.Payload, l.Died = fmt.Append(nil, "letter ", i), time.Now()
		l.ID = record.ComputeID("", 1, l.Payload)
		if err := b.dead.Add(t.Context(), l); err != nil {
			t.Fatal(err)
		}
	}
	_, _ = b.log.Close(), b.dead.Close()
}
