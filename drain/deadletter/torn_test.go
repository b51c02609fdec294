package deadletter

import (
	"slices"
	"testing"

	"github.com/weir-agent/weir/internal/test/vfstest"
)

// tornWrites returns groups, each with the number of its bytes that reach the file. They end in the header,
// in each of three letters, and in each part of a large one.
func tornWrites() map[int][]Letter {
	small, large := lettersOf(1, 3, 1000), []Letter{letter(1, inlineBytes+5000)}
	return map[int][]Letter{20: small, 500: small, 1800: small, 3000: small, 4096: large, inlineBytes + 2000: large}
}

// tear returns a store with one letter, whose write of group has failed after n bytes.
func tear(t *testing.T, n int, group []Letter, more ...vfstest.Fault) (*Store, *vfstest.Disk) {
	t.Helper()
	disk := vfstest.NewDisk()
	in := vfstest.NewInjector(disk)
	s := openStore(t, in, Options{})
	add(t, s, letter(0, 100))
	in.Add(append(more, vfstest.Fault{Kinds: vfstest.WriteAt, Err: errInjected, Short: n})...)
	if err := s.Add(t.Context(), group...); err == nil {
		t.Fatalf("%d bytes: Add reported no error", n)
	}
	return s, disk
}

// A write that fails part way, as on a full disk, leaves nothing that a later run takes for damage.
func TestFailedWriteLeavesNoDamage(t *testing.T) {
	for n, group := range tornWrites() {
		s, disk := tear(t, n, group)
		add(t, s, group...)
		_ = s.Close()
		s = openStore(t, disk, Options{})
		if got, bad := list(s); len(got) != 1+len(group) || len(bad) > 0 || s.Stats().Damages > 0 {
			t.Errorf("%d bytes: %d letters, %d damages, %v", n, len(got), s.Stats().Damages, bad)
		}
	}
}

// A reader may see half of a group that the owner is writing. That is no error. To the next owner it is
// damage, because the file may as well have been cut after the sync.
func TestFileEndsInsideAGroup(t *testing.T) {
	for n, group := range tornWrites() {
		s, disk := tear(t, n, group, vfstest.Fault{Kinds: vfstest.Truncate, Err: errInjected})
		r := openStore(t, disk, Options{ReadOnly: true})
		if letters, bad := list(r); len(letters) == 0 || bad != nil || r.Stats().Damages > 0 {
			t.Errorf("%d bytes: the reader lists %d letters, with %d damages and %v", n, len(letters), r.Stats().Damages, bad)
		}
		_ = s.Close()
		s = openStore(t, disk, Options{})
		got, bad := list(s)
		if !slices.ContainsFunc(got, func(l Letter) bool { return same(l, letter(0, 100)) }) || len(bad) == 0 {
			t.Errorf("%d bytes: the next owner has %d letters and %v", n, len(got), bad)
		}
	}
}
