package deadletter

import (
	"flag"
	"fmt"
	"os"
	"testing"

	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab/vfs"
)

var writeGolden = flag.String("write-golden", "", "directory to write a new golden directory to")

// wantHidden opens the store twice without its key, because the first time must not destroy the evidence.
func wantHidden(t *testing.T, disk vfs.FS, want bool) {
	t.Helper()
	for range 2 {
		s := openStore(t, disk, keyed(t, 2))
		if got := s.MayHideWaiting(); got != want {
			t.Errorf("MayHideWaiting is %t", got)
		}
		closeStore(t, s)
	}
}

func closeStore(t *testing.T, s *Store) {
	t.Helper()
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestWaitingLettersShowWithoutTheirKeyAfterAPowerCut(t *testing.T) {
	for _, kind := range []Kind{Dead, Failed, Blocked, Spilled} {
		t.Run(fmt.Sprint(kind), func(t *testing.T) {
			disk := vfstest.NewDisk()
			s := openStore(t, disk, keyed(t, 1))
			add(t, s, letter(0, 100)) // the file exists, so the next write need not sync the directory
			add(t, s, letter(1, 100).As(kind))
			wantHidden(t, disk.Image(vfstest.Choice{Keep: vfstest.KeepNone}), kind != Dead)
		})
	}
}

func TestALetterThatHasLeftIsNotHidden(t *testing.T) {
	disk := vfstest.NewDisk()
	s := openStore(t, disk, keyed(t, 1))
	parked := letter(1, 100).As(Failed)
	add(t, s, letter(0, 100), parked)
	if _, err := s.Drop(t.Context(), parked.ID); err != nil {
		t.Fatal(err)
	}
	if err := s.Compact(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantHidden(t, disk.Clone(), false)
}

func TestTheReserveOfAnEarlierReleaseStandsForTheFlag(t *testing.T) {
	disk := vfstest.NewDisk()
	s := openStore(t, disk, keyed(t, 1))
	add(t, s, letter(0, 100).As(Spilled))
	closeStore(t, s)
	if err := disk.Remove(s.waitFlag.name()); err != nil {
		t.Fatal(err)
	}
	wantHidden(t, disk, true)
}

// testdata/waiting has one encrypted, spilled letter and the flag. Its reserve is left out.
func TestGoldenWaitFlag(t *testing.T) {
	open := func(path string) vfs.FS {
		dir, err := vfs.OpenDir(path)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = dir.Close() })
		return dir
	}
	if *writeGolden != "" {
		s := openStore(t, open(*writeGolden), keyed(t, 1))
		add(t, s, letter(0, 100).As(Spilled))
		closeStore(t, s)
	}
	path := t.TempDir()
	if err := os.CopyFS(path, os.DirFS("testdata/waiting")); err != nil {
		t.Fatal(err)
	}
	dir := open(path)
	wantHidden(t, dir, true)
	s := openStore(t, dir, keyed(t, 1))
	defer closeStore(t, s)
	if n := s.Stats().Of(Spilled).Letters; n != 1 || s.MayHideWaiting() {
		t.Errorf("with the key: %d spilled letters, and MayHideWaiting is %t", n, s.MayHideWaiting())
	}
}

func TestALetterThatWaitsUnderANewKeyHidesNoneUnderALostKey(t *testing.T) {
	for name, next := range map[string]Options{"a new key": keyed(t, 2), "no key": {}} {
		t.Run(name, func(t *testing.T) {
			disk := vfstest.NewDisk()
			s := openStore(t, disk, keyed(t, 1))
			add(t, s, letter(0, 100))
			closeStore(t, s)
			s = openStore(t, disk, next)
			add(t, s, letter(1, 100).As(Failed))
			closeStore(t, s)
			wantHidden(t, disk, false)
		})
	}
}
