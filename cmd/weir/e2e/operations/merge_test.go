//go:build linux

package operations

import (
	"fmt"
	"net/http"
	"os"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/storage/cursorfile"
	"github.com/weir-agent/weir/internal/storage/lineage"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/vfs"
)

func (s *site) endOutages() {
	for sink := range s.sinks {
		s.answer(sink, 0)
	}
}

// startMerged copies one directory over another, and starts weir on the result with endpoints that accept everything.
func (s *site) startMerged(from, to string) {
	weirtest.CopyPrivate(s.t, s.path(from), s.path(to))
	s.must(os.Rename(s.path(to), s.path("data")))
	s.endOutages()
	s.mu.Lock()
	s.lenient = true
	s.mu.Unlock()
	s.start()
}

func (s *site) wantNothingOwed() {
	s.t.Helper()
	if owed := s.owed(); len(owed) > 0 {
		s.t.Fatalf("the wait ended without %d deliveries, such as %q\n%s", len(owed), owed[0], s.Log)
	}
}

func TestAMergeWithEqualNumbersEndsWithAnExactBalance(t *testing.T) {
	t.Parallel()
	s := newSite(t, map[string][]string{"default": nil})
	s.answer("default", http.StatusServiceUnavailable)
	for _, name := range []string{"one", "two"} {
		s.start()
		s.run("drain pause")
		s.push("socket", "good", 20, 0)
		s.stop()
		s.must(os.Rename(s.path("data"), s.path(name)))
	}
	weirtest.CopyPrivate(t, s.path("one"), s.path("two"))
	s.must(os.Rename(s.path("two"), s.path("data")))
	s.startResumed()
	s.until("both backlogs", func(st admin.Status) bool { return st.Sinks[0].Balance.Stored == 40 })
	s.endOutages()
	s.run("drain wait --strict")
	s.wantNothingOwed()
	s.until("the balance", func(st admin.Status) bool {
		return st.Sinks[0].Balance.Delivered == 40 && st.Level == admin.Good
	})
}

func TestAReplayNamesTheSegmentsThatAMergeHides(t *testing.T) {
	t.Parallel()
	s := newRetainingSite(t, map[string][]string{"default": nil})
	for _, name := range []string{"one", "two"} {
		s.start()
		s.push("socket", "good", 20, 0)
		s.run("drain wait")
		s.stop()
		s.must(os.Rename(s.path("data"), s.path(name)))
	}
	s.startMerged("one", "two")
	s.expect(false, "replay --since all --stdout", "another data directory has its number")
}

// The drain tells the records of a key apart by their positions, which are equal in the two directories.
func TestAMergeDuringAnOutageBlocksNoOrderKey(t *testing.T) {
	t.Parallel()
	s := newSite(t, map[string][]string{"default": nil})
	s.drain = `order_key = "{.order|none}"`
	s.answer("default", http.StatusServiceUnavailable)
	for _, name := range []string{"one", "two"} {
		s.start()
		s.run("drain pause")
		s.push("socket", "good", 20, 0)
		s.stop()
		s.must(os.Rename(s.path("data"), s.path(name)))
	}
	weirtest.CopyPrivate(t, s.path("one"), s.path("two"))
	s.must(os.Rename(s.path("two"), s.path("data")))
	s.startResumed()
	s.expect(false, "drain wait --timeout 1s")
	s.endOutages()
	s.run("drain wait --strict --timeout " + patience.String())
	s.wantNothingOwed()
}

// removeLineage makes the cursor of a stopped weir like one that a release before 1.5.0 has saved.
func (s *site) removeLineage() {
	log, err := wab.Open(s.path("data"), wab.Options{SegmentBytes: wab.MinSegmentBytes})
	s.must(err)
	instance := log.Instance()
	s.must(log.Close())
	dir, err := vfs.OpenPrivate(s.path("data"))
	s.must(err)
	defer dir.Close()
	file := cursorfile.New(dir, "shard_00/cursor", instance, 0)
	defer file.Close()
	cursor, err := file.Load()
	s.must(err)
	cursor.Lineage = lineage.Lineage{}
	s.must(file.Save(cursor))
}

func TestAMergeOfDirectoriesWithoutALineageDeliversBoth(t *testing.T) {
	testtier.Full(t)
	t.Parallel()
	for _, delivered := range []int{10, 100} { // within the first segment, and beyond the backlog
		for _, order := range [][2]string{{"ahead", "behind"}, {"behind", "ahead"}} {
			t.Run(fmt.Sprint(delivered, order), func(t *testing.T) {
				s := newSite(t, map[string][]string{"default": nil})
				s.start()
				for range delivered / 10 {
					s.push("socket", "good", 10, 3000)
				}
				s.run("drain wait")
				s.stop()
				s.removeLineage()
				s.must(os.Rename(s.path("data"), s.path("ahead")))
				s.answer("default", http.StatusServiceUnavailable)
				for range 2 {
					s.start()
					s.push("socket", "good", 15, 100)
					s.stop()
				}
				s.removeLineage()
				s.must(os.Rename(s.path("data"), s.path("behind")))
				s.startMerged(order[0], order[1])
				s.run("drain wait --strict")
				s.wantNothingOwed()
			})
		}
	}
}
