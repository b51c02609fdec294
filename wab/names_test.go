package wab_test

import (
	"errors"
	"fmt"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

func namedAt(name string, token, first uint64, position string) wab.Numbering {
	return wab.Numbering{
		Writer: wab.NewWriter("ann", name), Token: token, First: first, Oldest: true,
		Naming: wab.Naming{Owner: "ann", Name: name, Position: position, CountRefused: true},
	}
}

func claimName(t *testing.T, s *wab.Shard, name string, token uint64) wab.Name {
	t.Helper()
	at, err := s.Resume(namedAt(name, token, 0, ""), true)
	if err != nil {
		t.Fatal(err)
	}
	return at
}

func TestNameAndClaimSurviveIdlenessAndAPowerCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, _, log, _, s := rig(t)
		claimName(t, s, "orders", 1)
		mustAppendLines(t, s, namedAt("orders", 1, 1, "row 2"), 2)
		if _, err := appendLines(s, namedAt("orders", 1, 5, ""), record.Buffered, 1); err != nil {
			t.Fatal(err)
		}
		want := claimName(t, s, "orders", 2)
		if want.Last != 5 || want.Position != "row 2" || want.Refused != 2 || want.LastRefused != 4 {
			t.Errorf("Resume = %+v", want)
		}
		image := disk.Image(vfstest.Choice{Keep: vfstest.KeepNone})
		closeLog(t, log)
		advance(1000 * 24 * time.Hour)

		s = open(t, image).Shards()[0]
		if got := s.Names(""); len(got) != 1 || got[0] != want {
			t.Errorf("Names = %+v, want %+v", got, want)
		}
		if _, err := appendLines(s, namedAt("orders", 1, 6, ""), record.Durable, 1); !errors.Is(err, wab.ErrFenced) {
			t.Errorf("the earlier instance appends: %v", err)
		}
		if _, err := s.Resume(namedAt("orders", 1, 0, "row 9"), false); !errors.Is(err, wab.ErrFenced) {
			t.Errorf("the earlier instance sets the position: %v", err)
		}
		if n := s.Stats().RefusedRecords; n != 0 { // the status would blame the disk
			t.Errorf("%d records count as refused for want of storage", n)
		}
		mustAppendLines(t, s, namedAt("orders", 2, 6, ""), 1)
	})
}

func TestPositionCoversExactlyTheRecordsAtEveryCrashPoint(t *testing.T) {
	for fired, k := true, 1; fired; k++ {
		synctest.Test(t, func(t *testing.T) {
			disk, inj, _, _, s := rig(t)
			inj.Add(vfstest.Fault{Kinds: vfstest.Mutating, At: k, Crash: true})
			for first := uint64(1); first < 60; first += 20 {
				_, _ = s.Resume(namedAt("orders", first, 0, ""), true) // both fail after the crash
				_, _ = appendLines(s, namedAt("orders", first, first, fmt.Sprint(first+19)), record.Durable, 20)
			}
			fired = len(inj.Fired()) > 0
			s = open(t, disk.Image(vfstest.Choice{Keep: vfstest.KeepSome, Seed: uint64(k)})).Shards()[0]
			read, err := ReadAll(s)
			want := ""
			if len(read) > 0 {
				want = fmt.Sprint(len(read))
			}
			if at := claimName(t, s, "orders", 99); at.Position != want || at.Last != uint64(len(read)) {
				t.Fatalf("crash at operation %d: %d records, %v; Resume = %+v", k, len(read), err, at)
			}
		})
	}
}

func TestOnlyOtherNamesDisplaceAName(t *testing.T) {
	opts := crashOptions()
	opts.FS, opts.MaxWriters = vfstest.NewDisk(), 2
	log, err := wab.Open("", opts)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	s := log.Shards()[0]
	for _, name := range []string{"a", "b", "a", "c"} {
		claimName(t, s, name, 1)
	}
	for i := range 5 {
		mustAppendLines(t, s, wab.Numbering{Writer: wab.NewWriter("ann", fmt.Sprint(i)), First: 1}, 1)
	}
	if _, displaced := log.Writers(); len(s.Names("")) != 2 || len(s.Names("b")) != 0 || displaced != 4 {
		t.Errorf("%d displaced; left: %+v", displaced, s.Names(""))
	}
}

func TestForgottenNameStaysForgottenAfterAPowerCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, _, log, _, s := rig(t)
		at := claimName(t, s, "orders", 1)
		mustAppendLines(t, s, namedAt("orders", 1, 1, "row 1"), 1)
		if err := log.Forget(at.Writer); err != nil {
			t.Fatal(err)
		}
		for _, claims := range []int{0, 140} { // so many replace all files of progress twice
			for range claims {
				synctest.Wait()
				claimName(t, s, "other", 1)
			}
			wantLast(t, open(t, disk.Image(vfstest.Choice{Keep: vfstest.KeepNone})).Shards()[0], at.Writer, 0)
		}
	})
}

func TestOnAFullDiskAClaimHoldsButAPositionAloneFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, inj, _, _, s := rig(t)
		synctest.Wait()
		inj.Add(vfstest.Fault{Kinds: vfstest.Create, Err: syscall.ENOSPC, Sticky: true})
		claimName(t, s, "orders", 1)
		if faults := s.Stats().Faults; len(faults) != 1 || faults[0].Step != "progress" {
			t.Errorf("faults: %v", faults)
		}
		if _, err := s.Resume(namedAt("orders", 1, 0, "row 1"), false); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("Resume = %v", err)
		}
	})
}

func TestANameThatACrashCouldBringBackIsNotCalledForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, inj, log, _, s := rig(t)
		at := claimName(t, s, "orders", 1)
		mustAppendLines(t, s, namedAt("orders", 1, 1, "row 1"), 1)
		synctest.Wait()
		inj.Add(vfstest.Fault{Kinds: vfstest.Create, Name: "shard_00/*", Err: syscall.ENOSPC, Sticky: true})
		if err := s.Seal(); err != nil { // it uses up the segment that was prepared
			t.Fatal(err)
		}
		mustAppendLines(t, s, namedAt("orders", 1, 2, "row 2"), 1)
		if err := log.Forget(at.Writer); !errors.Is(err, wab.ErrNoSpace) {
			t.Errorf("Forget = %v, although the active segment has the name and was not sealed", err)
		}
	})
}

func TestAFailedSaveOfProgressLeavesNoFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, inj, _, _, s := rig(t)
		claimName(t, s, "orders", 1)
		synctest.Wait()
		before := files(t, disk, "progress", "")
		inj.Add(vfstest.Fault{Kinds: vfstest.SyncDir, Name: "progress", Err: syscall.EIO})
		if _, err := s.Resume(namedAt("orders", 1, 0, "row 1"), false); !errors.Is(err, syscall.EIO) {
			t.Fatalf("Resume = %v", err)
		}
		if after := files(t, disk, "progress", ""); len(after) != len(before) {
			t.Errorf("the files are %v, and were %v", after, before)
		}
	})
}
