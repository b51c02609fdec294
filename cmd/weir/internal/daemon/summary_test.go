package daemon

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/wab/quarantine"
	"github.com/weir-agent/weir/wab/segfile"
	"github.com/weir-agent/weir/wab/vfs"
)

func TestSummaryNamesTheSettingThatKeepsTheOrder(t *testing.T) {
	for _, c := range []struct {
		orderedBy string
		age       float64
		named     bool
	}{
		{"sink.http.concurrency", 20, true},
		{"drain.max_in_flight", 3600, true},
		{"drain.max_in_flight", 12, false},
		{"", 20, false},
	} {
		st := admin.Status{
			BacklogRecords: 100, OldestAgeSeconds: c.age,
			Sinks: []admin.SinkState{{OrderedBy: c.orderedBy, OldestAgeSeconds: c.age}},
		}
		more := delivered(&st, situation{linger: 10 * time.Second}).More
		if named := strings.HasSuffix(more, "does not matter, change "+c.orderedBy); named != c.named {
			t.Errorf("%+v: %q", c, more)
		}
	}
}

// The summary reports what is wrong, since when, and how urgent it is.
func TestSummary(t *testing.T) {
	now := time.Date(2026, 1, 2, 3, 0, 0, 0, time.UTC)
	healthy := func() admin.Status {
		return admin.Status{
			Ready: true, MaxBytes: 100 << 20, UsedBytes: 10 << 20, Shards: make([]admin.Shard, 2),
			Sinks: []admin.SinkState{{Name: "default", Shards: []admin.SinkShard{
				{Drain: admin.Drain{State: "idle"}}, {Drain: admin.Drain{State: "delivering"}},
			}}},
		}
	}
	refused := admin.Answer{Level: "bad", Text: "weir is refusing new records."}
	fail := func(s *admin.SinkState, shards ...int) {
		for _, i := range shards {
			s.Shards[i].Drain = admin.Drain{
				State: "retrying", Words: "weir is retrying",
				LastError: "connection refused",
			}
		}
	}
	for _, c := range []struct {
		name   string
		change func(*admin.Status, *situation)
		want   admin.Answers // More is not compared
	}{
		{"healthy", func(*admin.Status, *situation) {}, admin.Answers{}},
		{"refusing", func(st *admin.Status, s *situation) {
			st.Shards[0].Writable, s.refusingSince = true, now.Add(-47*time.Minute)
		}, admin.Answers{Accepted: admin.Answer{Level: "bad", Text: "weir has been refusing new records since 02:13 " +
			"(47 min ago)."}}},
		{"a failed delivery refuses nothing", func(st *admin.Status, _ *situation) {
			fail(&st.Sinks[0], 0, 1)
			st.Ready, st.Sinks[0].Shards[0].Drain.State = false, "failed"
		}, admin.Answers{Delivered: admin.Answer{Level: "warn", Text: "Nothing has been delivered."}}},
		{"the disk fills before the log", func(st *admin.Status, s *situation) {
			st.DiskBytes, st.FreeBytes, s.minFree, s.growth = 1<<30, 1_600_000, 1_000_000, 1000
		}, admin.Answers{Space: admin.Answer{
			Level: "bad", Text: "The file system will be full in about 10 min at this rate.",
		}}},
		{"an outage that has begun", func(st *admin.Status, s *situation) {
			fail(&st.Sinks[0], 0, 1)
			s.outageSince = now.Add(-20 * time.Second)
		}, admin.Answers{Delivered: admin.Answer{Level: "warn", Text: "Nothing has been delivered since " +
			"02:59 (20 s ago)."}}},
		{"a long outage", func(st *admin.Status, s *situation) {
			fail(&st.Sinks[0], 0, 1)
			s.outageSince = now.Add(-47 * time.Minute)
		}, admin.Answers{Delivered: admin.Answer{
			Level: "bad",
			Text:  "Nothing has been delivered since 02:13 (47 min ago).",
		}}},
		{"one shard of two", func(st *admin.Status, s *situation) {
			fail(&st.Sinks[0], 1)
			s.outageSince = now.Add(-47 * time.Minute)
		}, admin.Answers{Delivered: admin.Answer{
			Level: "bad",
			Text:  "Delivery has been failing on 1 of 2 shards since 02:13 (47 min ago).",
		}}},
		{"one sink of two", func(st *admin.Status, s *situation) {
			other := healthy().Sinks[0]
			other.Name = "archive"
			fail(&other, 0, 1)
			st.Sinks = append(st.Sinks, other)
			s.outageSince = now.Add(-47 * time.Minute)
		}, admin.Answers{Delivered: admin.Answer{
			Level: "bad",
			Text:  "Nothing has been delivered to archive since 02:13 (47 min ago).",
		}}},
		{"reads have begun to fail", func(st *admin.Status, _ *situation) {
			st.Shards[1].Faults = []admin.Fault{{Step: "seal"}, {Step: "read", Since: now.Add(-20 * time.Second)}}
		}, admin.Answers{Delivered: admin.Answer{
			Level: "warn", Text: "Delivery has been waiting for an unreadable segment since 02:59 (20 s ago).",
		}}},
		{"reads keep failing, which outweighs a dead letter", func(st *admin.Status, _ *situation) {
			st.Shards[0].Faults = []admin.Fault{{Step: "read", Since: now.Add(-5 * time.Minute)}}
			st.DeadLetters = admin.DeadLetters{Records: 1, Final: 1}
		}, admin.Answers{Delivered: admin.Answer{
			Level: "bad", Text: "Delivery has been waiting for an unreadable segment since 02:55 (5 min ago).",
		}}},
		{
			"paused", func(st *admin.Status, _ *situation) { st.Paused, st.BacklogRecords = true, 7 },
			admin.Answers{Delivered: admin.Answer{Level: "warn", Text: "Delivery is paused; 7 records are waiting."}},
		},
		{
			"rejected", func(st *admin.Status, _ *situation) {
				st.DeadLetters = admin.DeadLetters{Records: 9, Final: 7, Parked: 2}
			},
			admin.Answers{Delivered: admin.Answer{Level: "warn", Text: "The endpoint rejected 7 records."}},
		},
		{
			"parked", func(st *admin.Status, _ *situation) {
				st.DeadLetters = admin.DeadLetters{Records: 3, Parked: 2, Requeued: 1}
			},
			admin.Answers{Delivered: admin.Answer{Level: "warn", Text: "3 records are waiting for another try."}},
		},
		{
			"late", func(st *admin.Status, _ *situation) { st.BacklogRecords, st.OldestAgeSeconds = 7, 7200 },
			admin.Answers{Delivered: admin.Answer{Level: "warn", Text: "Delivery is 2 h behind."}},
		},
		{
			"full in a day", func(_ *admin.Status, s *situation) { s.growth = 90 << 20 / (10 * 3600) },
			admin.Answers{Space: admin.Answer{Level: "warn", Text: "The log will be full in about 10 h at this rate."}},
		},
		{
			"full soon", func(_ *admin.Status, s *situation) { s.growth = 90 << 20 / 1200 },
			admin.Answers{Space: admin.Answer{Level: "bad", Text: "The log will be full in about 20 min " +
				"at this rate."}},
		},
		{
			"full", func(st *admin.Status, _ *situation) { st.Full = true },
			admin.Answers{Accepted: refused, Space: admin.Answer{Level: "bad", Text: "The log is full."}},
		},
		{
			"no space", func(st *admin.Status, _ *situation) { st.LowSpace = true },
			admin.Answers{Accepted: refused, Space: admin.Answer{Level: "bad", Text: "The file system is full."}},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			st, s := healthy(), situation{now: now}
			c.change(&st, &s)
			got := summarize(&st, s)
			for _, a := range []struct{ got, want admin.Answer }{
				{got.Accepted, c.want.Accepted}, {got.Delivered, c.want.Delivered}, {got.Space, c.want.Space},
			} {
				if a.want.Level == "" { // an omitted answer must be good
					a.want = admin.Answer{Level: "good", Text: a.got.Text}
				}
				if a.got.Level != a.want.Level || a.got.Text != a.want.Text {
					t.Errorf("%s: %q, want %s: %q", a.got.Level, a.got.Text, a.want.Level, a.want.Text)
				}
			}
		})
	}
}

func TestQuarantineWarningEndsWhenReportsAreDeleted(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	if err := os.MkdirAll(filepath.Join(dir, quarantine.Dir), 0o700); err != nil {
		t.Fatal(err)
	}
	data, err := vfs.OpenPrivate(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer data.Close()
	if _, err := quarantine.Keep(data, nil, &segfile.Damage{Segment: "shard_00/seg"}); err != nil {
		t.Fatal(err)
	}
	var cache quarantineCache
	for _, want := range []int{1, 0} {
		if got := cache.get(data).Reports; got != want {
			t.Errorf("got %d reports, want %d", got, want)
		}
		if err := os.RemoveAll(filepath.Join(dir, quarantine.Dir)); err != nil {
			t.Fatal(err)
		}
	}
}

func TestATornWriteIsNotCalledDamage(t *testing.T) {
	for _, tc := range []struct {
		report segfile.Damage
		want   string
	}{
		{segfile.Damage{}, "1 incomplete write. That is normal after a crash"},
		{segfile.Damage{Durable: true}, "damaged data"},
		{segfile.Damage{Lost: 1}, "damaged data"},
		{segfile.Damage{Lost: -1}, "damaged data"},
	} {
		data, err := vfs.OpenDir(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		defer data.Close()
		if err := data.Mkdir(quarantine.Dir); err != nil {
			t.Fatal(err)
		}
		tc.report.Segment = "shard_00/seg"
		if _, err := quarantine.Keep(data, nil, &tc.report); err != nil {
			t.Fatal(err)
		}
		st := admin.Status{MaxBytes: 1 << 30, Quarantine: new(quarantineCache).get(data)}
		if checkHealth(&st, 1); len(st.Warnings) != 1 || !strings.Contains(st.Warnings[0], tc.want) {
			t.Errorf("%+v: got %q, want one warning with %q", tc.report, st.Warnings, tc.want)
		}
	}
}

func TestParkedRecordsAreAWarningUnlessAnotherExplainsThem(t *testing.T) {
	for paused, want := range map[bool]string{false: "weir retries them", true: "paused"} {
		st := admin.Status{Paused: paused, MaxBytes: 1 << 30, DeadLetters: admin.DeadLetters{Records: 2, Parked: 2}}
		if checkHealth(&st, 1); len(st.Warnings) != 1 || !strings.Contains(st.Warnings[0], want) {
			t.Errorf("got %q, want one warning with %q", st.Warnings, want)
		}
	}
}
