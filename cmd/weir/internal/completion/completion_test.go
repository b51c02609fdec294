package completion

import "testing"

func TestEachStrictnessFollowsTheTable(t *testing.T) {
	for want, rests := range map[[3]Verdict][]Rest{
		{Complete, Complete, Complete}: {{}},
		{Pending, Pending, Pending}:    {{Backlog: 1, Dead: 1}, {Requeued: 1}, {UnreadBytes: 1}, {MissingKeys: 1}, {Busy: true}},
		{Complete, Pending, Pending}:   {{Parked: 1}, {UnfinishedLines: 1}},
		{Complete, Failed, Failed}: {
			{Dead: 1}, {UnreadablePaths: 1}, {UnreadableSegments: 1}, {Losses: []string{"discarded", "expired"}},
		},
		{Complete, Complete, Failed}: {{ItemsDiscarded: 1}, {Losses: []string{"discarded"}}},
	} {
		for _, r := range rests {
			if got := [3]Verdict{r.Lenient(), r.AtExit(), r.Strict()}; got != want {
				t.Errorf("%+v: got %v, want %v", r, got, want)
			}
		}
	}
}
