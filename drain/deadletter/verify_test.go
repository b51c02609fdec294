package deadletter

import (
	"bytes"
	"io"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/weir-agent/weir/internal/test/vfstest"
)

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// threeFiles returns a store whose files have two groups each. The last file is active, and has second copies.
func threeFiles(t *testing.T) (*Store, *vfstest.Disk, *vfstest.Injector) {
	disk := vfstest.NewDisk()
	in := vfstest.NewInjector(disk)
	s := openStore(t, in, Options{})
	for group := range 5 {
		if group%2 == 0 {
			succeed(t, s.closeOutputLocked())
		}
		add(t, s, lettersOf(3*group, 3, 250)...)
	}
	succeed(t, s.Refused(t.Context(), letter(0, 250), letter(12, 250)))
	return s, disk, in
}

func TestAnOpenStoreLosesWhatAStartWould(t *testing.T) {
	for name, c := range map[string]struct {
		needsRead bool
		harm      func(d *vfstest.Disk, name string, at int64) error
	}{
		"a flipped bit":   {true, func(d *vfstest.Disk, name string, at int64) error { return d.FlipBit(name, at, 1) }},
		"a zeroed sector": {true, (*vfstest.Disk).ZeroSector},
		"a cut":           {false, (*vfstest.Disk).Cut},
		"a removal":       {false, func(d *vfstest.Disk, name string, _ int64) error { return d.Remove(name) }},
	} {
		t.Run(name, func(t *testing.T) {
			var lost int64
			for place := range int64(3 * 20) {
				s, disk, _ := threeFiles(t)
				f := s.files[place%3]
				succeed(t, c.harm(disk, f.name, f.size*(place/3)/20))
				started := openStore(t, disk.Clone(), Options{})
				if c.needsRead {
					list(s)
				}
				succeed(t, s.Compact(t.Context()))
				got, want := s.Stats(), started.Stats()
				if got.Letters != want.Letters || got.Lost != 15-want.Letters || got.Damages != want.Damages {
					t.Fatalf("place %d: the store has %+v, and after a start %+v", place, got, want)
				}
				lost += got.Lost

				add(t, s, letter(99, 10))
				intact, _ := list(started)
				intact = append(intact, letter(99, 10))
				for _, store := range []*Store{s, openStore(t, disk.Clone(), Options{})} {
					if letters, _ := list(store); !slices.EqualFunc(letters, intact, same) {
						t.Fatalf("place %d: got %d letters, want %d", place, len(letters), len(intact))
					}
				}
				succeed(t, s.Compact(t.Context()))
				if again := s.Stats(); again.Lost != got.Lost || again.Damages != got.Damages {
					t.Fatalf("place %d: a second read changes %+v to %+v", place, got, again)
				}
			}
			if lost == 0 {
				t.Error("no letter was hit")
			}
		})
	}
}

func TestAFailedReadLosesNoLetter(t *testing.T) {
	for _, failure := range []error{syscall.EIO, io.EOF} {
		for at := range 8 {
			synctest.Test(t, func(t *testing.T) {
				s, disk, in := threeFiles(t)
				content, err := disk.Bytes(fileName(3))
				succeed(t, err)
				succeed(t, disk.FlipBit(fileName(3), int64(bytes.Index(content, []byte("payload 0."))), 1))
				list(s)
				in.Add(vfstest.Fault{Kinds: vfstest.ReadAt, At: at + 1, Sticky: true, Err: failure})
				_ = s.Compact(t.Context()) // it may report the failure
				in.Clear()
				list(s)
				succeed(t, s.Compact(t.Context()))
				letters, _ := list(s)
				if st := s.Stats(); len(letters) != 15 || st.Lost != 0 || st.Damages != 1 {
					t.Errorf("%v from read %d on leaves %d letters, and %+v", failure, at+1, len(letters), st)
				}
			})
		}
	}
}

func TestNoLetterIsAddedToARemovedFile(t *testing.T) {
	s, disk, _ := threeFiles(t)
	succeed(t, disk.Remove(fileName(3)))
	late := letter(99, 10)
	if s.Add(t.Context(), late) != nil {
		add(t, s, late)
	}
	if !openStore(t, disk.Clone(), Options{}).Has(late.ID) {
		t.Error("Add has succeeded, but a start does not find the letter")
	}
}
