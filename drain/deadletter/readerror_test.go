package deadletter

import (
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/weir-agent/weir/internal/test/vfstest"
)

// While reads of a file fail, the store still opens and works, and does not touch that file. Its
// letters reappear when a later Open can read it.
func TestLettersSurviveReadErrors(t *testing.T) {
	for name, fault := range map[string]vfstest.Fault{
		"for a moment":     {At: 1},
		"the header too":   {Sticky: true},
		"after the header": {At: 2, Sticky: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := vfstest.NewDisk()
				s := openStore(t, disk, Options{})
				old := lettersOf(0, 20, 100)
				add(t, s, old...)
				if err := s.Close(); err != nil {
					t.Fatal(err)
				}
				in := vfstest.NewInjector(disk)
				fault.Kinds, fault.Name, fault.Err = vfstest.ReadAt, "letters_*", syscall.EIO
				in.Add(fault)
				s = openStore(t, in, Options{})
				s.fileBytes = 1 << 10 // forces frequent compaction
				for i := range 20 {
					more := letter(100+i, 1000)
					add(t, s, more)
					if _, err := s.Drop(t.Context(), more.ID); err != nil {
						t.Fatal(err)
					}
				}
				if err := s.Close(); err != nil {
					t.Fatal(err)
				}
				s = openStore(t, disk, Options{})
				if got, bad := list(s); len(got) != len(old) || len(bad) > 0 {
					t.Errorf("got %d letters and %v, want %d", len(got), bad, len(old))
				}
			})
		})
	}
}
