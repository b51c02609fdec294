package condition

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
)

func spillScene() *scene {
	s := newScene()
	s.wait(time.Minute)
	s.sink.Spill = &admin.Spill{Records: 7}
	s.sink.OrderKeys = &admin.OrderKeys{Longest: []admin.KeyQueue{{Key: "big", Records: 7, AgeSeconds: 60}}}
	return s
}

func (s *scene) textOf(name string) string {
	Judge(&s.Status, s.facts)
	for _, c := range s.Conditions {
		if c.Name == name {
			return c.String()
		}
	}
	return ""
}

func TestKeysTakeTurnsOnlyWithinTheLimitsOfASpill(t *testing.T) {
	for _, limit := range []string{"", "drain.deadletter_max_bytes", admin.LimitOfBacklog, admin.LimitOfDisk} {
		s := spillScene()
		s.sink.OrderKeys.SpillLimit = limit
		s.sink.OrderKeys.UnqueuedDelaySeconds = new(0.1)
		text := s.textOf("behind")
		if !strings.Contains(text, limit) || strings.Contains(text, "take turns") != (limit == "") {
			t.Errorf("at the limit %q: %s", limit, text)
		}
	}
}

func TestTheForecastCountsASpill(t *testing.T) {
	const perMinute = float64(1<<20) / 60
	for want, change := range map[string]func(*scene){
		"The log will be full in about 2 h":            func(s *scene) { s.known.SpillRoom = 30 << 20 },
		"The file system will be full in about 20 min": func(s *scene) { s.FreeBytes = 20 << 20 },
		"The backlog of sink default will be full in about 10 min": func(s *scene) {
			s.known.BacklogRoom = 10 << 20
			s.known.BacklogGrowth = perMinute
		},
	} {
		s := spillScene()
		s.DiskBytes = 1 << 30
		s.FreeBytes = 1 << 29
		s.DeadLetters.FileBytes = 50 << 20
		s.facts.LetterGrowth = perMinute
		change(s)
		if text := s.textOf("filling"); !strings.HasPrefix(text, want) || !strings.Contains(text, "50 MiB in dead-letter") {
			t.Errorf("got %q, want %q", text, want)
		}
	}
}

func TestAShardWithoutRoomForASegmentDoesNotBlameTheDisk(t *testing.T) {
	for want, faults := range map[string][]admin.Fault{
		"raise wab.max_bytes": {{Step: "sync"}},
		"Check the disk":      {{Step: "prepare"}},
	} {
		s := newScene()
		s.UsedBytes = s.MaxBytes / 4 * 3
		s.Shards = []admin.Shard{{Writable: true, Faults: faults}}
		if text := s.textOf("cannot_append"); !strings.Contains(text, want) {
			t.Errorf("got %q, want %q", text, want)
		}
	}
}

func TestARemovedSinkThatHoldsTheLogMakesItFill(t *testing.T) {
	for holdsLog, want := range map[bool]string{true: "The removed sink old has the largest backlog: 7 records", false: ""} {
		s := newScene()
		s.RemovedSinks = []admin.RemovedSink{{Name: "old", Waiting: 7, HoldsLog: holdsLog, BacklogBytes: 1 << 20}}
		s.facts.Growth = float64(s.MaxBytes) / 600
		if text := s.textOf("filling"); !strings.Contains(text, want) || (text != "") != holdsLog {
			t.Errorf("it holds the log: %t; got %q", holdsLog, text)
		}
	}
}
