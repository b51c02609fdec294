package schedule

import (
	"testing"
	"time"
)

func TestACurableFailureIsNeverFinal(t *testing.T) {
	for curable, want := range map[bool]Change{false: Final, true: Updated} {
		parked := time.Unix(1_700_000_000, 0)
		now := parked.Add(longestPause)
		var q Queue[int]
		q.Add(&Entry[int]{Reason: Suspect, Parked: Parked{Failed: parked, Strikes: lastStrike}})
		f := Failure{Start: now, End: now, LastSuccess: Success{Start: now, End: now}, Curable: curable}
		if got := q.Failed(q.Take(1, now)[0], f); got != want {
			t.Errorf("curable %v: got %v, want %v", curable, got, want)
		}
	}
}
