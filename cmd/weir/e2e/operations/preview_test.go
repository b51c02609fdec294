//go:build linux

package operations

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/test/launchtest"
)

// previewCase is a command that destroys records.
type previewCase struct {
	command string
	setUp   func(*site) (arguments string)
	held    func(*site) int // counts the records that are at stake
	want    int
}

var previewCases = map[string]previewCase{
	"the active segment": {"erase", func(s *site) string { s.deliverSegments(50); return "" }, replayable, 50},
	"retained too":       {"erase", func(s *site) string { s.deliverSegments(7, 50); return "" }, replayable, 57},
	"encrypted": {"erase", func(s *site) string {
		s.keys = []string{newKey}
		s.restart()
		s.deliverSegments(7, 50)
		return ""
	}, replayable, 57},
	"later records in the same segment": {"erase", func(s *site) string {
		s.deliverSegments(1)
		until := s.endOfThisSecond()
		s.deliverSegments(50, 9)
		return "--until " + until
	}, replayable, 51},
	"later records in the next segment": {"erase", func(s *site) string {
		s.deliverSegments(3)
		s.run("segment seal")
		until := s.endOfThisSecond()
		s.deliverSegments(50)
		return "--until " + until
	}, replayable, 3},
	"no retention": {"config check", func(s *site) string {
		s.deliverSegments(7, 50)
		s.restart()
		s.retention = ""
		s.write()
		return ""
	}, replayable, 57},
	"a routed backlog": {"drain discard", func(s *site) string {
		s.run("drain pause")
		s.push("socket", "good", 11, 0)
		s.push("http", "good", 5, 0)
		return "--sink-name a"
	}, func(s *site) int { return int(s.look().Sinks[0].Balance.Waiting) }, 11},
	"dead letters": {"deadletter drop", func(s *site) string { s.requeueOneOfThree(); return "--all" }, letters, 2},
	"parked too": {"deadletter drop", func(s *site) string {
		s.requeueOneOfThree()
		return "--all --include-parked"
	}, letters, 3},
	"one id twice": {"deadletter drop", func(s *site) string {
		id := s.requeueOneOfThree()
		return id + " " + id
	}, letters, 1},
}

func replayable(s *site) int {
	out, _ := s.try("replay --since all --stdout") // it may fail if nothing is left
	return strings.Count(out, `"payload"`)
}

func letters(s *site) int { return strings.Count(s.run("deadletter export"), `"payload"`) }

// deliverSegments delivers groups of records, and seals the segment between them.
func (s *site) deliverSegments(records ...int) {
	for i, n := range records {
		if i > 0 {
			s.run("segment seal")
		}
		s.push("socket", "good", n, 0)
	}
	s.run("drain wait")
}

// endOfThisSecond returns a value for --until that covers the records so far, and no later one.
func (s *site) endOfThisSecond() string {
	now := time.Now()
	launchtest.Until(s.t, "the next second", func() bool { return time.Now().Unix() > now.Unix() })
	return now.Format(time.RFC3339)
}

func (s *site) requeueOneOfThree() (id string) {
	s.makeDeadLetters(3)
	s.run("drain pause")
	id = regexp.MustCompile(`sha256:\w+`).FindString(s.run("deadletter export"))
	s.run("deadletter requeue " + id)
	return id
}

var announcedRecords = regexp.MustCompile(`(?:deletes?|and|backlog of|That is) (\d+) (?:\w+ )?(?:record|letter)`)

func TestEveryPreviewAnnouncesItsEffect(t *testing.T) {
	var covered []string
	for name, c := range previewCases {
		covered = append(covered, c.command)
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newRetainingSite(t, map[string][]string{"a": {"socket"}, "b": {"http", "file"}})
			s.start()
			command := c.command + " " + c.setUp(s)
			before := c.held(s)
			preview, _ := s.try(command)
			announced := 0
			for _, match := range announcedRecords.FindAllStringSubmatch(preview, -1) {
				n, _ := strconv.Atoi(match[1])
				announced += n
			}
			if left := c.held(s); announced != c.want || left != before {
				t.Fatalf("the preview leaves %d of %d records, and should announce %d: %s", left, before, c.want, preview)
			}
			if c.command == "config check" {
				s.reload()
			} else {
				s.run(command + " --yes")
			}
			s.until("the announced effect", func(admin.Status) bool { return before-c.held(s) == announced })
		})
	}
	manual, err := os.ReadFile(filepath.Join(launchtest.Root(), "docs/reference/commands.md"))
	if err != nil {
		t.Fatal(err)
	}
	destructive := 0
	for _, section := range regexp.MustCompile(`(?m)^#+ weir `).Split(string(manual), -1) {
		command, text, _ := strings.Cut(section, "\n")
		if !strings.Contains(text, "undone") {
			continue
		}
		destructive++
		if !slices.Contains(covered, command) {
			t.Errorf("weir %s cannot be undone, and has no case", command)
		}
	}
	if destructive == 0 {
		t.Error("found no destructive command in the manual")
	}
}

func TestADryRunCountsWithoutARealSink(t *testing.T) {
	t.Parallel()
	for _, sink := range []string{"", "[sink]\ntype = 'discard'\n"} {
		s := newSite(t, nil)
		weirtest.WriteFile(t, s.path("weir.toml"), "[wab]\nretention = '1h'\n"+sink)
		s.Start()
		s.deliverSegments(3)
		s.run("replay --since all --dry-run", "would replay 3 records", "a real run needs")
		s.expect(false, "replay --since all")
	}
}
