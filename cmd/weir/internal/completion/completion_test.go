package completion

import "testing"

func TestEachStrictnessFollowsTheTable(t *testing.T) {
	for want, rests := range map[[3]Verdict][]Rest{
		{Complete, Complete, Complete}: {{}},
		{Pending, Pending, Pending}:    {{Backlog: 1, Dead: 1}, {Requeued: 1}, {UnreadBytes: 1}, {MissingKeys: 1}, {Busy: true}},
		{Failed, Pending, Pending}:     {{Parked: 1}},
		{Complete, Pending, Pending}:   {{UnfinishedLines: 1}},
		{Failed, Failed, Failed}:       {{Dead: 1}, {UnreadableSegments: 1}, {Losses: []string{"discarded", "expired"}}},
		{Complete, Failed, Failed}:     {{UnreadablePaths: 1}},
		{Failed, Complete, Failed}:     {{HasLostItems: true}, {Losses: []string{"discarded"}}},
		{Complete, Complete, Failed}:   {{ItemsDiscarded: 1}},
	} {
		for _, r := range rests {
			if got := [3]Verdict{r.Plain(), r.AtExit(), r.Strict()}; got != want {
				t.Errorf("%+v: got %v, want %v", r, got, want)
			}
		}
	}
}
