package deadletter

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/vfstest"
)

// Another program takes every byte as soon as a call has returned.
func TestWaitingLettersLeaveOnAFullDisk(t *testing.T) {
	restarts := map[string]func(*vfstest.Disk, *Store) *vfstest.Disk{
		"never":     nil,
		"a stop":    func(d *vfstest.Disk, s *Store) *vfstest.Disk { _ = s.Close(); return d },
		"a SIGKILL": func(d *vfstest.Disk, _ *Store) *vfstest.Disk { return d.Kill() },
	}
	for name, restart := range restarts {
		for _, kind := range []Kind{Requeued, Failed, Blocked, Spilled} {
			t.Run(fmt.Sprint(name, "/", kind), func(t *testing.T) {
				disk := vfstest.NewDisk()
				s := openStore(t, disk, Options{})
				dead := letter(1000, 200)
				letters := lettersAs(kind, lettersOf(0, 400, 200))
				add(t, s, dead)
				add(t, s, letters...)
				for i, l := range letters {
					disk.SetFree(0)
					if restart != nil && i%100 == 50 {
						disk = restart(disk, s)
						s = openStore(t, disk, Options{})
						wantLetters(t, s, slices.Concat([]Letter{dead}, letters[i:]))
						disk.SetFree(0)
					}
					if i%10 == 0 {
						if err := s.Refused(t.Context(), l.As(Failed)); err != nil {
							t.Fatalf("letter %d: %v", i, err)
						}
					}
					if err := s.Delivered(t.Context(), l.ID); err != nil {
						t.Fatalf("letter %d: %v", i, err)
					}
				}
				afterPowerCut := openStore(t, disk.Image(vfstest.Choice{Keep: vfstest.KeepNone}), Options{})
				wantLetters(t, afterPowerCut, []Letter{dead})
				if slices.Contains(disk.Names(), reserveName) {
					t.Error("the reserve stays, although no letter waits")
				}
			})
		}
	}
}

func TestNewLettersDoNotUseTheReserve(t *testing.T) {
	disk := vfstest.NewDisk()
	s := openStore(t, disk, Options{})
	letters := lettersAs(Spilled, lettersOf(0, 10, 100))
	add(t, s, letters...)
	for i := range 2 { // before and after the reserve has become the active file
		disk.SetFree(0)
		for _, kind := range everyKind() {
			if err := s.Add(t.Context(), letter(50, 1000).As(kind)); !IsNoSpace(err) || errors.Is(err, ErrFull) {
				t.Errorf("Add of kind %d: %v", kind, err)
			}
		}
		if err := s.Delivered(t.Context(), letters[i].ID); err != nil {
			t.Fatal(err)
		}
	}
	disk.SetFree(20 << 10) // enough for the letters, but not for their marks
	if err := s.Add(t.Context(), lettersAs(Spilled, lettersOf(20, 50, 10))...); !IsNoSpace(err) {
		t.Errorf("Add without room for a reserve: %v", err)
	}
	disk.SetFree(vfstest.DiskBytes)
	late := letter(50, 1000).As(Spilled)
	add(t, s, late)
	wantLetters(t, s, append(letters[2:], late))
}

func TestACrashWhileTheReserveIsTakenLosesNothing(t *testing.T) {
	letters := lettersAs(Spilled, lettersOf(0, 3, 100))
	for k := 1; ; k++ {
		disk := vfstest.NewDisk()
		in := vfstest.NewInjector(disk)
		s := openStore(t, in, Options{})
		add(t, s, letters...)
		disk.SetFree(0)
		in.Add(vfstest.Fault{Kinds: vfstest.Mutating, At: k, Crash: true})
		err := s.Delivered(t.Context(), letters[0].ID)
		for seed := range uint64(8) {
			after := openStore(t, disk.Image(vfstest.Choice{Seed: seed}), Options{})
			cameBack := err == nil && after.Has(letters[0].ID)
			if cameBack || !after.Has(letters[1].ID) || !after.Has(letters[2].ID) {
				t.Fatalf("crash at operation %d, seed %d: %+v", k, seed, after.Stats())
			}
		}
		if len(in.Fired()) == 0 {
			if err != nil {
				t.Fatal(err)
			}
			return
		}
	}
}

func TestAFullDiskGetsBackTheSpaceBehindAnOldLetter(t *testing.T) {
	disk := vfstest.NewDisk()
	s := openStore(t, disk, Options{})
	s.fileBytes = testFileBytes
	add(t, s, letter(1000, 200))
	letters := lettersAs(Spilled, lettersOf(0, 300, 2000))
	add(t, s, letters...)
	before := s.Stats().FileBytes
	for some := range slices.Chunk(letters[:290], 10) {
		disk.SetFree(0)
		if err := s.Delivered(t.Context(), idsOf(some)...); err != nil {
			t.Fatal(err)
		}
	}
	if after := s.Stats().FileBytes; after > before/4 {
		t.Errorf("the files have %d bytes, and had %d", after, before)
	}
}

func TestAFailedCompactionIsTriedAgain(t *testing.T) {
	for _, step := range []vfstest.Kind{vfstest.OpenRead, vfstest.Remove} {
		now := time.Unix(1_700_000_000, 0)
		in := vfstest.NewInjector(vfstest.NewDisk())
		s := openStore(t, in, Options{Now: func() time.Time { return now }})
		s.fileBytes = testFileBytes
		letters := lettersOf(0, 100, 2000)
		add(t, s, letters...)
		in.Add(vfstest.Fault{Kinds: step, Err: errInjected})
		if _, err := s.Drop(t.Context(), idsOf(letters[1:])...); err != nil || s.Stats().CleanError == nil {
			t.Fatalf("%v: Drop returns %v, and compaction has not failed", step, err)
		}
		now = now.Add(maxCopyPause)
		if err := s.Compact(t.Context()); err != nil || s.Stats().FileBytes > 3*testFileBytes {
			t.Errorf("%v: Compact returns %v, and leaves %d bytes", step, err, s.Stats().FileBytes)
		}
		wantLetters(t, s, letters[:1])
	}
}

func TestRewriteNeedsSpaceForOnlyOneFile(t *testing.T) {
	disk := vfstest.NewDisk()
	s := openStore(t, disk, Options{})
	s.fileBytes = testFileBytes
	add(t, s, lettersAs(Spilled, lettersOf(0, 500, 2000))...)
	first := disk.Names()[1]
	disk.SetFree(2 * testFileBytes)
	if err := s.Rewrite(t.Context()); err != nil || slices.Contains(disk.Names(), first) || s.Stats().Letters != 500 {
		t.Errorf("Rewrite: %v; %d letters in %v", err, s.Stats().Letters, disk.Names())
	}
}

// The Debian package's purge relies on this.
func TestOnlyAStoreWithLettersKeepsFiles(t *testing.T) {
	for _, kind := range everyKind() {
		disk := vfstest.NewDisk()
		hasFiles := func() bool {
			return slices.ContainsFunc(disk.Names(), func(name string) bool { return strings.HasPrefix(name, filePrefix) })
		}
		s := openStore(t, disk, Options{})
		l := letter(0, 100).As(kind)
		add(t, s, l)
		if err := s.Close(); err != nil || !hasFiles() {
			t.Errorf("kind %d: Close returns %v, and leaves %v", kind, err, disk.Names())
		}
		s = openStore(t, disk, Options{})
		_, err := s.Drop(t.Context(), l.ID)
		if err := errors.Join(err, s.Close()); err != nil || hasFiles() {
			t.Errorf("kind %d, dropped: Close returns %v, and leaves %v", kind, err, disk.Names())
		}
	}
}
