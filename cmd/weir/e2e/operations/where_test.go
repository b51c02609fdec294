//go:build linux

package operations

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
)

// track pushes a record, and returns the line of weir push --tracked.
func (s *site) track(text string) string {
	s.t.Helper()
	push := s.Command("push", "--tracked", "--socket", s.Socket)
	push.Stdin = strings.NewReader(text)
	out, err := push.Output()
	s.must(err)
	return string(out)
}

func (s *site) balance(sink int) admin.Balance { return s.look().Sinks[sink].Balance }

func TestWhereAnswersForACoordinateWhoseSegmentIsGone(t *testing.T) {
	t.Parallel()
	s := newSite(t, map[string][]string{"default": nil})
	s.start()
	delivered := s.track("first")
	s.run("drain wait")
	s.run("drain pause")
	s.restartDrains()
	discarded := s.track("second")
	s.run("where second", "waiting: it is in the log. Delivery is paused")
	s.run("where "+strings.Fields(discarded)[2][:20], `"second"`)
	s.run("status --check", "paused")
	s.expect(false, "status --check=warn", "paused")
	s.run("drain discard --yes", "1 record discarded")
	damaged := s.track("third")
	s.track("fourth")
	s.stop()
	s.flip("third")
	s.run("where fourth", "waiting", "does not respond", "not searched in full")
	s.run("where "+damaged, "given up: it is damaged")
	s.startResumed()
	s.expect(false, "drain wait", "records were given up")
	s.restart()
	s.expect(false, "status --check", "has lost 1 record")
	s.run("status", "4 stored = 2 delivered + 0 waiting + 0 parked + 0 dead + 2 given up", "1 damaged, 1 discarded")
	s.run("acknowledge", "has lost 1 record", "discarded 1 record")
	s.Kill()
	s.start()
	s.run("status --check=warn", "Nothing is wrong")
	s.stop()

	s.run("where "+delivered, "default: delivered")
	s.run("where "+discarded, "given up: an operator discarded")
	s.run("where "+damaged, "given up", "damaged")
	s.expect(false, "where first", "cannot know")
	s.expect(false, "where shard_00/seg_00000001-0123456789abcdef.wab.sealed 1", "cannot know")
}

// restartDrains makes sure that no step of a drain from before is under way.
func (s *site) restartDrains() {
	s.drain = `linger = "2ms"`
	s.reload("drain.linger")
}

func TestMissingSegmentsAreALossOfAtLeastWhatIsKnown(t *testing.T) {
	t.Parallel()
	s := newSite(t, map[string][]string{"a": nil, "b": nil})
	s.start()
	s.run("drain pause --sink-name b")
	s.restartDrains()
	var coordinates []string
	for range 3 {
		coordinates = append(coordinates, s.track("a record"))
		s.run("segment seal")
	}
	s.until("a to be done", func(st admin.Status) bool { return st.Sinks[0].Balance.Delivered == 3 })
	s.stop()
	for _, name := range s.segments()[:2] {
		s.must(os.Remove(name))
	}
	s.startResumed()
	s.expect(false, "drain wait", "at least 1 record")
	s.restart()
	if a, b := s.balance(0), s.balance(1); a.GivenUp != 0 || a.AtLeast || b.GivenUp != 1 || !b.AtLeast {
		t.Errorf("a has %+v, b has %+v", a, b)
	}
	s.run("status", "Sink b has lost at least 1 record", "at least 1 given up")
	s.run("where "+coordinates[0], "a: delivered", "b: given up")

	s.sinks = map[string][]string{"default": nil}
	s.restart()
	s.expect(false, "status --check", "removed have lost")
}

// No file names the first of two missing segments, if the one at the cursor is still there.
func TestSeveralMissingSegmentsAfterTheCursorAreALossOfAtLeastWhatIsKnown(t *testing.T) {
	t.Parallel()
	s := newSite(t, map[string][]string{"default": nil})
	s.start()
	s.run("drain pause")
	s.restartDrains()
	var coordinates []string
	for range 4 {
		coordinates = append(coordinates, s.track("a record"))
		s.run("segment seal")
	}
	s.stop()
	for _, name := range s.segments()[1:3] {
		s.must(os.Remove(name))
	}
	s.startResumed()
	s.expect(false, "drain wait", "at least 1 record")
	if b := s.balance(0); b.Delivered != 2 || b.GivenUp != 1 || !b.AtLeast {
		t.Errorf("the balance is %+v", b)
	}
	s.run("where "+coordinates[1], "given up")
	s.run("where "+coordinates[3], "delivered")
}

func TestRemovedDeadLettersDoNotCountAsDelivered(t *testing.T) {
	t.Parallel()
	s := newSite(t, map[string][]string{"default": nil})
	s.start()
	bad := s.track("bad")
	s.until("a letter", func(st admin.Status) bool { return st.DeadLetters.Records == 1 && st.BacklogRecords == 0 })
	s.stop()
	s.run("where "+bad, "parked: HTTP 400")
	s.must(os.RemoveAll(s.path("data/deadletter")))
	s.start()
	if b := s.balance(0); b.Stored != 1 || b.Causes.Damaged != 1 {
		t.Errorf("the balance is %+v", b)
	}
	s.run("where "+bad, "unknown")
}

func TestDeadLettersThatAreRemovedAfterACrashAreUnknown(t *testing.T) {
	t.Parallel()
	s := newSite(t, map[string][]string{"default": nil})
	s.start()
	s.push("socket", "good", 3, 0)
	bad := s.track("bad")
	s.until("a letter", func(st admin.Status) bool { return st.DeadLetters.Records == 1 && st.BacklogRecords == 0 })
	s.run("where "+bad, "HTTP 400") // which stores the cursor
	s.Kill()
	s.must(os.RemoveAll(s.path("data/deadletter")))
	s.run("where "+bad, "unknown")
	s.start()
	s.run("status", "4 stored = 3 delivered", "+ 1 unknown")
	s.run("where "+bad, "unknown")
	s.expect(false, "drain wait", "unaccounted for")
	later := s.track("good")
	s.awaitIdle()
	s.run("where "+later, "delivered: the endpoint accepted it")
}

func TestRecordsWaitForTheirKeyUntilTheirSegmentIsDeleted(t *testing.T) {
	t.Parallel()
	s := newSite(t, map[string][]string{"default": nil})
	s.file = false
	s.keys = []string{oldKey}
	s.answer("default", http.StatusInternalServerError)
	s.start()
	locked := s.track("a secret")
	s.keys = []string{newKey}
	s.restart()
	s.answer("default", 0)
	s.track("a later record")
	var moved []string
	st := s.until("the move to quarantine", func(st admin.Status) bool {
		moved, _ = filepath.Glob(s.path("data/quarantine/*.segment"))
		return len(moved) > 0 && st.BacklogRecords == 0
	})
	if b := st.Sinks[0].Balance; b.Waiting != 1 || b.GivenUp != 0 || hasCondition(&st, "damage", "unreadable") {
		t.Errorf("the balance is %+v, with %q", b, st.Warnings)
	}
	s.stop()
	s.run("where "+locked, "waiting", "key")
	s.must(os.Remove(moved[0]))
	s.start()
	s.run("status", "has lost 1 record", "2 stored = 1 delivered")
}
