package condition

import (
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
)

func TestConditionsOfTheHandoff(t *testing.T) {
	ago := func(d time.Duration) *time.Time { return new(newScene().facts.Now.Add(-d)) }
	renamed := []admin.HandoffBacklog{{Sink: "old\x1b", SinkType: "http", State: admin.BacklogNoSink}}
	for name, c := range map[string]struct {
		handoff    admin.Handoff
		want, says string
	}{
		"idle":       {says: "Everything has been delivered."},
		"adopting":   {handoff: admin.Handoff{AdoptedBacklogs: 1}, says: "Records are being delivered."},
		"keeping up": {handoff: admin.Handoff{UncopiedRecords: 1, UncopiedAgeSeconds: 9}},
		"slow":       {handoff: admin.Handoff{UncopiedRecords: 1, UncopiedAgeSeconds: 10}, want: "handoff_slow warn"},
		"failing for an hour": {
			handoff: admin.Handoff{Failure: "denied\r", FailingSince: ago(time.Hour), UncopiedAgeSeconds: 3600},
			want:    "handoff_failing warn", says: `Last error: denied\r.`,
		},
		"an incomplete stop": {
			handoff: admin.Handoff{IncompleteStop: true, UncopiedRecords: 7}, want: "handoff_failing bad", says: "7 records",
		},
		"about to be adopted": {
			handoff: admin.Handoff{UnclaimedBacklogs: 1, UnclaimedAgeSeconds: 59}, says: "The backlog is empty.",
		},
		"unclaimed": {
			handoff: admin.Handoff{UnclaimedBacklogs: 1, UnclaimedAgeSeconds: 60, AdoptionWaits: admin.AdoptionWaitsForSink},
			want:    "handoff_unclaimed warn", says: "check the endpoint",
		},
		"a renamed sink": {
			handoff: admin.Handoff{UnclaimedBacklogs: 1, BacklogsWithoutSink: 1, Backlogs: renamed},
			want:    "handoff_unclaimed warn", says: `named "old\x1b" of type "http"`,
		},
		"refused": {
			handoff: admin.Handoff{RefusedObjects: 2, LastRefusal: "a\u202e: damaged"},
			want:    "handoff_refused warn", says: `a\u202e: damaged. No weir can deliver it, so move it`,
		},
		"a missing key": {
			handoff: admin.Handoff{RefusedObjects: 1, LastRefusalNeeds: admin.RefusalNeedsKey},
			want:    "handoff_refused warn", says: "Add that key",
		},
		"an expired lease": {
			handoff: admin.Handoff{LastExpiredAdoption: ago(9 * time.Minute)}, want: "handoff_lease_expired warn",
		},
		"long afterward": {handoff: admin.Handoff{LastExpiredAdoption: ago(10 * time.Minute)}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScene()
			c.handoff.IntervalSeconds = 2
			s.Handoff = &c.handoff
			s.wantJudgement(t, c.want, c.says)
		})
	}
}
