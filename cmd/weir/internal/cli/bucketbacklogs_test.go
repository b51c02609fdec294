package cli

import (
	"slices"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/engine/handoff"
)

func TestAWaitNamesTheBacklogsThatItLeavesInTheBucket(t *testing.T) {
	const held = "2 backlogs in the bucket that other weirs hold"
	const unclaimed = "1 backlog in the bucket that this weir cannot adopt"
	for _, c := range []struct {
		status *handoff.Status
		want   []string
	}{
		{nil, nil},
		{&handoff.Status{OtherBacklogs: 1, AdoptedBacklogs: 1}, nil},
		{&handoff.Status{OtherBacklogs: 2}, []string{held}},
		{&handoff.Status{OtherBacklogs: 1, UnclaimedBacklogs: 1}, []string{unclaimed}},
		{&handoff.Status{OtherBacklogs: 3, UnclaimedBacklogs: 1}, []string{held, unclaimed}},
	} {
		if got := describeOtherBacklogs(c.status); !slices.Equal(got, c.want) {
			t.Errorf("%+v: got %q, want %q", c.status, got, c.want)
		}
	}
}

func TestAWaitSaysWhatKeepsItInTheBucket(t *testing.T) {
	for _, c := range []struct {
		status handoff.Status
		want   string
	}{
		{handoff.Status{}, ""},
		{handoff.Status{Busy: true}, "the backlogs in the bucket"},
		{handoff.Status{Busy: true, OtherBacklogs: 2}, "2 backlogs in the bucket"},
		{handoff.Status{Busy: true, OtherBacklogs: 2, Failure: "HTTP 503"}, "the backlogs in the bucket (HTTP 503)"},
	} {
		if got := describeBucketWait(&admin.Status{Handoff: &c.status}); got != c.want {
			t.Errorf("%+v: got %q, want %q", c.status, got, c.want)
		}
	}
}

func TestAnErasureAccountsForEveryBacklogThatItKeeps(t *testing.T) {
	var out strings.Builder
	printKeptBacklogs(&out, &handoff.Status{
		Target: "s3://b/", OwnBacklogs: []string{"own"}, OtherBacklogs: 3,
		Backlogs: []handoff.BacklogStatus{{Name: "other", State: handoff.BacklogHeld}},
	})
	for _, want := range []string{"kept s3://b/own/,", "kept s3://b/other/,", "kept 2 further backlogs in s3://b/\n"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the output lacks %q:\n%s", want, &out)
		}
	}
}
