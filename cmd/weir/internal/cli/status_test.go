package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/engine/handoff"
	"github.com/weir-agent/weir/sources/outboxsource"
)

// Trouble with delivery must not hide trouble with the disk.
func TestStatusShowsEachConditionOnce(t *testing.T) {
	st := admin.Status{
		Level: admin.Warn, Answers: admin.Answers{Delivered: admin.Answer{Level: admin.Warn, Text: "an outage"}},
		Conditions: []admin.Condition{{Fact: "an outage", Headline: true}, {Fact: "a failing disk"}},
		Warnings:   []string{"an outage", "a failing disk"},
	}
	var out strings.Builder
	if err := printStatus(&out, st, time.Now()); err != nil {
		t.Fatal(err)
	}
	for _, fact := range st.Warnings {
		if n := strings.Count(out.String(), fact); n != 1 {
			t.Errorf("%q is shown %d times", fact, n)
		}
	}
}

func TestStatusShowsAllOfALongRemedy(t *testing.T) {
	var out strings.Builder
	printAnswer(&out, admin.Bad, "an outage", strings.Repeat("error ", 100)+"remedy")
	if !strings.HasSuffix(out.String(), "remedy\n") {
		t.Error(&out)
	}
}

func TestAWaitCountsAParkedRecordOnceAndSaysWhy(t *testing.T) {
	st := admin.Status{
		BacklogRecords: 100, DeadLetters: admin.DeadLetters{Parked: 10},
		Sinks:      []admin.SinkState{{Balance: admin.Balance{Since: time.Now(), Waiting: 90, Parked: 10}}},
		Conditions: []admin.Condition{{Name: "delivery_failing", Fact: "an outage"}},
	}
	var out strings.Builder
	printWaitNotice(&out, &st)
	if !strings.HasPrefix(out.String(), "still waiting for 100 records: an outage") {
		t.Error(&out)
	}
}

func TestStatusShowsTextFromADatabaseOrBucketAsText(t *testing.T) {
	st := admin.Status{
		Sources: []admin.SourceState{{Name: "outbox", Type: "outbox", Outbox: &outboxsource.Status{
			Table: "outbox", Role: outboxsource.RoleStandby, Holder: "pod\x1b[2J\n1", EstimatedRows: 12,
		}}},
		Sinks: []admin.SinkState{{Balance: admin.Balance{Since: time.Now(), Stored: 3, Withdrawn: 3}}},
		Handoff: &handoff.Status{
			CopiedRecords: 204, UncopiedRecords: 37, UncopiedAgeSeconds: 1, ListedAt: new(time.Now()),
			OtherBacklogs: 2, UnclaimedBacklogs: 1,
		},
	}
	var out strings.Builder
	must(t, printStatus(&out, st, time.Now()))
	for _, want := range []string{
		`table outbox, standby; pod\x1b[2J\n1 holds the lease`, "about 12 rows waiting", "+ 3 withdrawn",
		"204 records copied, 37 not yet (1 s); 2 other backlogs, 1 unclaimed",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the status lacks %s:\n%s", want, &out)
		}
	}
}
