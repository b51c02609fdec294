package condition

import (
	"fmt"
	"log/slog"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/storage/tally"
)

// scene is a healthy daemon with one sink and two shards, for a test to spoil.
type scene struct {
	admin.Status
	facts Facts
	sink  *admin.SinkState
	known *Sink
}

func newScene() *scene {
	s := &scene{facts: Facts{Now: time.Date(2026, 1, 2, 3, 0, 0, 0, time.UTC)}}
	s.Status = admin.Status{MaxBytes: 100 << 20, UsedBytes: 10 << 20, Shards: make([]admin.Shard, 2)}
	s.addSink("default")
	return s
}

func (s *scene) addSink(name string) {
	s.Sinks = append(s.Sinks, admin.SinkState{Name: name, Shards: make([]admin.SinkShard, 2)})
	s.facts.Sinks = append(s.facts.Sinks, Sink{})
	s.sink = &s.Sinks[len(s.Sinks)-1]
	s.known = &s.facts.Sinks[len(s.Sinks)-1]
}

func (s *scene) fail(state string, since time.Duration, shards int) {
	s.wait(since)
	s.known.FirstFailure = s.facts.Now.Add(-since)
	s.sink.LastAccepted = nil
	for i := range shards {
		s.sink.Shards[i].Drain = admin.Drain{State: state, Words: "weir is retrying", LastError: "HTTP 401:"}
	}
}

func (s *scene) wait(age time.Duration) {
	s.sink.Balance = admin.Balance{Stored: 7, Waiting: 7}
	s.sink.OldestAgeSeconds = age.Seconds()
	s.accepted(0)
}

func (s *scene) accepted(ago time.Duration) {
	at := s.facts.Now.Add(-ago)
	s.sink.LastAccepted = &at
}

func (s *scene) throttle(acceptedAgo time.Duration) {
	s.fail("retrying", time.Hour, 2)
	s.sink.Shards[0].Drain.Trouble = "throttled"
	s.accepted(acceptedAgo)
}

func TestConditions(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*scene)
		want   string // all conditions
		says   string // a part of the answers
	}{
		{"healthy", func(*scene) {}, "", "Everything has been delivered."},
		{"a torn write", func(s *scene) { s.Quarantine = admin.Quarantine{Reports: 1, Torn: 1, Damaged: 1} }, "", ""},
		{"a log that fills its segment", func(s *scene) { s.facts.Growth = 100_000 }, "", "The log has space."},
		{"a long linger", func(s *scene) {
			s.wait(time.Hour)
			s.accepted(time.Hour)
			s.known.Linger = time.Hour
		}, "", "Records are being delivered."},
		{"a short burst", func(s *scene) { s.wait(14 * time.Second) }, "", "Records are being delivered."},
		{"four minutes behind", func(s *scene) { s.wait(4 * time.Minute) }, "behind warn", "4 min"},
		{"the first record after a quiet day", func(s *scene) {
			s.wait(time.Second)
			s.accepted(24 * time.Hour)
		}, "", ""},
		{"a backoff between accepted requests", func(s *scene) {
			s.fail("retrying", time.Second, 2)
			s.accepted(time.Second)
		}, "", ""},
		{"at full quota", func(s *scene) { s.throttle(time.Second) }, "behind warn", ""},
		{"a quota per minute", func(s *scene) { s.throttle(80 * time.Second) }, "delivery_failing warn", ""},
		{"a quota that is gone", func(s *scene) { s.throttle(2 * time.Minute) }, "delivery_failing bad", ""},
		{"an outage that answers 503", func(s *scene) {
			s.throttle(70 * time.Second)
			s.sink.OldestAgeSeconds = 60
		}, "delivery_failing bad", ""},
		{"an endpoint that never answers", func(s *scene) {
			s.wait(time.Minute)
			s.accepted(time.Hour)
		}, "delivery_failing bad", "has not answered"},
		{"an old backlog just after a start", func(s *scene) {
			s.wait(time.Hour)
			s.sink.LastAccepted = nil
			s.known.TryingSince = s.facts.Now
		}, "behind warn", ""},
		{"a full batch fails within the linger", func(s *scene) {
			s.fail("retrying", time.Minute, 2)
			s.known.Linger = time.Hour
		}, "delivery_failing bad", ""},
		{"a low rate limit", func(s *scene) {
			s.wait(time.Hour)
			s.accepted(10 * time.Minute)
			s.known.RateLimits = []string{"drain.request_rate_limit"}
		}, "behind warn", "limited by drain.request_rate_limit"},
		{"an outage under a rate limit", func(s *scene) {
			s.fail("retrying", time.Minute, 2)
			s.known.RateLimits = []string{"drain.rate_limit"}
		}, "delivery_failing bad", ""},
		{"unread lines", func(s *scene) {
			s.FileSource = &admin.FileSource{UnreadBytes: 9, WaitingBytes: 9}
			s.RefusedLately = 5220
			s.BacklogRecords = 1
		}, "", "Records are being delivered. 9 B of lines"},
		{"lines that an empty log refuses", func(s *scene) {
			s.FileSource = &admin.FileSource{UnreadBytes: 9, WaitingBytes: 9}
			s.RefusedLately = 5220
		}, "records_refused warn", "cannot store the lines of tailed files"},
		{"an unfinished line", func(s *scene) {
			s.FileSource = &admin.FileSource{UnreadBytes: 9, UnfinishedLines: 1}
		}, "", "except for 1 unfinished line"},
		{"unknown records", func(s *scene) { s.known.Losses.Unknown = 5 }, "records_unknown bad", "account for 5 records"},
		{"strict order", func(s *scene) {
			s.wait(5 * time.Second)
			s.sink.OrderedBy = "drain.max_in_flight"
		}, "", "does not matter, change drain.max_in_flight"},
		{"an acknowledged loss", func(s *scene) {
			s.sink.Balance = admin.Balance{Stored: 1, GivenUp: 1}
			s.facts.LastDamage = s.facts.Now.Add(-time.Hour)
			s.known.Losses.Acknowledged = s.facts.Now
		}, "", "apart from acknowledged losses"},
		{"falling behind", func(s *scene) {
			s.wait(20 * time.Second)
		}, "behind warn", "Delivery is 20 s behind."},
		{"catching up", func(s *scene) {
			s.wait(2 * time.Hour)
			s.sink.Balance.ClearSeconds = 600
			s.facts.Growth = 100_000
		}, "behind warn", "needs about 10 min more"},
		{"a new outage", func(s *scene) {
			s.fail("retrying", 20*time.Second, 2)
			s.sink.Balance.Parked = 1
		}, "delivery_failing warn", "Nothing has been delivered since 02:59 (20 s ago). Last error: HTTP 401. Weir"},
		{"an unreadable dead-letter queue", func(s *scene) {
			s.fail("retrying", time.Hour, 2)
			s.known.QueueError = "input/output error"
		}, "delivery_failing bad", "dead-letter queue. Check the disk"},
		{"one shard", func(s *scene) { s.fail("held", time.Hour, 1) }, "delivery_held bad", "HTTP 401"},
		{"one shard, while the other delivers", func(s *scene) {
			s.fail("held", time.Hour, 1)
			s.accepted(0)
		}, "delivery_held warn", "HTTP 401"},
		{"one sink", func(s *scene) {
			s.addSink("archive")
			s.fail("failed", time.Hour, 2)
		}, "delivery_stopped bad", "Nothing has been delivered to archive since"},
		{"one stream", func(s *scene) {
			s.fail("retrying", time.Hour, 1)
			s.accepted(0)
			s.sink.Shards[0].Drain.OtherStreamsWork = true
		}, "delivery_failing warn", "behind. Last error"},
		{"paused", func(s *scene) {
			s.wait(time.Hour)
			s.sink.Paused = true
		}, "paused warn", "Delivery is paused; 7 records are waiting."},
		{"letters", func(s *scene) {
			s.sink.Balance = admin.Balance{Dead: 1, Parked: 650}
		}, "dead_letters warn, parked warn", "1 record is dead."},
		{"expired", func(s *scene) { s.known.Losses.Counts[tally.Expired] = 100 }, "expired bad", "weir acknowledge"},
		{"one item", func(s *scene) { s.known.Losses.Counts[tally.Items] = 1 }, "items_discarded warn", "1 item."},
		{"damage that hides a count", func(s *scene) {
			s.known.Losses.Counts = tally.Counts{tally.Damaged: 3, tally.Uncounted: 1}
			s.facts.LastDamage = s.facts.Now
		}, "records_damaged bad", "lost at least 3 records"},
		{"damage to delivered records", func(s *scene) { s.facts.LastDamage = s.facts.Now }, "damage warn", ""},
		{"a missing key", func(s *scene) {
			s.MissingKeys = []string{"0ec27df9"}
			s.Quarantine = admin.Quarantine{Reports: 1, Unreadable: 1, Lost: 100}
			s.Shards[0].Faults = []admin.Fault{{Step: "read", MissingKey: true}}
		}, "key_missing bad", "waiting for the missing key"},
		{"a failing disk", func(s *scene) {
			s.Shards[1].Faults = []admin.Fault{{Step: "seal"}, {Step: "read", Since: s.facts.Now.Add(-time.Hour)}}
			s.sink.Balance.Dead = 1
		}, "read_failing bad, dead_letters warn, log_fault warn", "unreadable segment since 02:00"},
		{"full in a day", func(s *scene) {
			s.wait(time.Minute)
			s.facts.Growth = 90 << 20 / (10 * 3600)
		}, "behind warn, filling warn", "The log will be full in about 10 h"},
		{"the disk fills before the log", func(s *scene) {
			s.wait(time.Minute)
			s.DiskBytes, s.FreeBytes = 1<<30, 1_600_000
			s.facts.MinFree, s.facts.Growth = 1_000_000, 1000
		}, "filling bad, behind warn", "The file system will be full in about 10 min"},
		{"full", func(s *scene) {
			s.Full, s.RefusedLately = true, 5
			s.facts.RefusingSince = s.facts.Now.Add(-47 * time.Minute)
		}, "log_full bad, records_refused warn", "refusing new records since 02:13 (47 min ago)."},
		{"no space", func(s *scene) { s.LowSpace = true }, "disk_full bad", "The file system is full."},
		{"no space for the next segment", func(s *scene) {
			s.LowSpace = true
			s.Shards[0].Faults = []admin.Fault{{Step: "prepare"}}
		}, "disk_full bad", ""},
		{"a full dead-letter queue", func(s *scene) {
			s.fail("deadletter_full", time.Hour, 1)
			s.sink.DeadLetters = admin.DeadLetters{Bytes: 99, MaxBytes: 100}
		}, "delivery_held bad", ""},
		{"lost lines", func(s *scene) {
			s.known.Losses.Counts[tally.Files] = 1
		}, "followed_lines_lost warn", "up to date, apart from lines"},
		{"an outage while catching up", func(s *scene) {
			s.fail("retrying", time.Minute, 2)
			s.sink.Balance.ClearSeconds = 1
			s.facts.Growth = 100_000
		}, "delivery_failing bad, filling bad", ""},
		{"stopping", func(s *scene) { s.facts.Stopping = true }, "stopping warn", "weir is stopping"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newScene()
			c.change(s)
			Judge(&s.Status, s.facts)
			var got []string
			for _, found := range s.Conditions {
				got = append(got, found.Name+" "+found.Level)
			}
			if strings.Join(got, ", ") != c.want || !strings.Contains(fmt.Sprint(s.Answers), c.says) {
				t.Errorf("got %q with %v, want %q with %q", got, s.Answers, c.want, c.says)
			}
			ready := !strings.Contains(c.want, "_full") && !strings.Contains(c.want, "stop")
			if s.Ready != ready || len(s.Warnings)+len(s.NotReady) != len(got) || (s.Level == admin.Good) != (got == nil) {
				t.Errorf("level %s, ready %t because of %q, warnings %q", s.Level, s.Ready, s.NotReady, s.Warnings)
			}
		})
	}
}

func TestEachConditionHasAnAlertAndALineInTheManual(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile("../../../../" + name)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	alerted := []string{"stopping"} // needs none
	selector := regexp.MustCompile(`condition=~?"(.*?)"`)
	for _, m := range selector.FindAllStringSubmatch(read("deploy/prometheus/weir.rules.yml"), -1) {
		alerted = append(alerted, strings.Split(m[1], "|")...)
	}
	slices.Sort(alerted)
	if want := slices.Sorted(slices.Values(Names())); !slices.Equal(slices.Compact(alerted), want) {
		t.Errorf("the alerts select %q, want %q", alerted, want)
	}
	manual, advice := read("docs/operations/monitoring.md"), read("cmd/weir/e2e/operations/advice_test.go")
	for _, name := range Names() {
		if !strings.Contains(advice, `"`+name+`":`) {
			t.Errorf("cmd/weir/e2e/operations/advice_test.go lacks %s", name)
		}
		if !strings.Contains(manual, "`"+name+"`") {
			t.Errorf("docs/operations/monitoring.md lacks %s", name)
		}
	}
}

func TestTheLogHasEachConditionOnceAndItsEnd(t *testing.T) {
	var out strings.Builder
	var journal Journal
	log, now := slog.New(slog.NewTextHandler(&out, nil)), time.Now()
	lost := []admin.Condition{{Name: "expired", Level: admin.Bad, Fact: "a loss"}}
	journal.Observe(lost, now, log)
	journal.Observe(nil, now.Add(-time.Second), log) // a status that was overtaken
	journal.Observe(lost, now, log)
	journal.Observe(nil, now, log)
	if !regexp.MustCompile(`^.*ERROR.*a loss.*\n.*has ended.*expired\n$`).MatchString(out.String()) {
		t.Errorf("the log is:\n%s", &out)
	}
}
