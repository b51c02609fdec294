package condition

import (
	"testing"
	"time"

	"github.com/weir-agent/weir/engine/handoff"
)

func TestConditionsOfTheHandoff(t *testing.T) {
	ago := func(d time.Duration) *time.Time { return new(newScene().facts.Now.Add(-d)) }
	renamed := []handoff.BacklogStatus{{Sink: "old\x1b", SinkType: "http", State: handoff.BacklogNoSink}}
	for name, c := range map[string]struct {
		handoff    handoff.Status
		want, says string
	}{
		"idle":       {says: "Everything has been delivered."},
		"adopting":   {handoff: handoff.Status{AdoptedBacklogs: 1}, says: "Records are being delivered."},
		"keeping up": {handoff: handoff.Status{UncopiedRecords: 1, UncopiedAgeSeconds: 9}},
		"slow":       {handoff: handoff.Status{UncopiedRecords: 1, UncopiedAgeSeconds: 10}, want: "handoff_slow warn"},
		"failing for an hour": {
			handoff: handoff.Status{Failure: "denied\r", FailingSince: ago(time.Hour), UncopiedAgeSeconds: 3600},
			want:    "handoff_failing warn", says: `Last error: denied\r.`,
		},
		"an incomplete stop": {
			handoff: handoff.Status{IncompleteStop: true, UncopiedRecords: 7}, want: "handoff_failing bad", says: "7 records",
		},
		"about to be adopted": {
			handoff: handoff.Status{UnclaimedBacklogs: 1, UnclaimedAgeSeconds: 59}, says: "The backlog is empty.",
		},
		"unclaimed": {
			handoff: handoff.Status{UnclaimedBacklogs: 1, UnclaimedAgeSeconds: 60, AdoptionWaits: handoff.AdoptionWaitsForSink},
			want:    "handoff_unclaimed warn", says: "check the endpoint",
		},
		"a renamed sink": {
			handoff: handoff.Status{UnclaimedBacklogs: 1, BacklogsWithoutSink: 1, Backlogs: renamed},
			want:    "handoff_unclaimed warn", says: `named "old\x1b" of type "http"`,
		},
		"a denied write": {
			handoff: handoff.Status{Failure: "write to the bucket, which needs s3:PutObject: 403"},
			want:    "handoff_failing warn", says: "set handoff.encryption",
		},
		"another destination": {
			handoff: handoff.Status{
				UnclaimedBacklogs: 1, BacklogsWithoutSink: 1,
				Backlogs: []handoff.BacklogStatus{{Name: "api-httpx0a.2027", State: handoff.BacklogOtherDestination}},
			},
			want: "handoff_unclaimed warn", says: "weir drain adopt api-httpx0a",
		},
		"given back": {
			handoff: handoff.Status{UnclaimedBacklogs: 1, Backlogs: []handoff.BacklogStatus{{State: handoff.BacklogGivenBack}}},
			want:    "handoff_unclaimed warn", says: "has made no progress",
		},
		"refused": {
			handoff: handoff.Status{RefusedObjects: 2, LastRefusal: "a\u202e: damaged"},
			want:    "handoff_refused warn", says: `a\u202e: damaged. No weir can deliver it, so move it`,
		},
		"a missing key": {
			handoff: handoff.Status{RefusedObjects: 1, LastRefusalNeeds: handoff.RefusalNeedsKey},
			want:    "handoff_refused warn", says: "Add that key",
		},
		"an expired lease": {
			handoff: handoff.Status{LastExpiredAdoption: ago(9 * time.Minute)}, want: "handoff_lease_expired warn",
		},
		"long afterward": {handoff: handoff.Status{LastExpiredAdoption: ago(10 * time.Minute)}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScene()
			c.handoff.IntervalSeconds = 2
			s.Handoff = &c.handoff
			s.wantJudgement(t, c.want, c.says)
		})
	}
}
