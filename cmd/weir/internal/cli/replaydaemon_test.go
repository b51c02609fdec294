package cli

import (
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
)

func TestAReplayYieldsOnlyToABacklogOrThrottling(t *testing.T) {
	for name, c := range map[string]struct {
		drain  admin.Drain
		age    float64 // of the oldest live record, in seconds
		yields bool
	}{
		"rejected":            {admin.Drain{Failed: 1, LastStatus: 400}, 0.1, false},
		"a passing 500":       {admin.Drain{Failed: 1, LastStatus: 500}, 0.1, false},
		"a lone bad record":   {admin.Drain{Failed: 1, Trouble: "rejects_all"}, 60, false},
		"a lone 404":          {admin.Drain{Failed: 1, Trouble: "denied"}, 60, false},
		"an old 429":          {admin.Drain{LastStatus: 429}, 0.1, false},
		"a passing 429":       {admin.Drain{Failed: 1, LastStatus: 429}, 0.1, true},
		"a passing 503":       {admin.Drain{Failed: 1, LastStatus: 503}, 0.1, true},
		"throttled otherwise": {admin.Drain{Failed: 1, Trouble: "throttled"}, 0.1, true},
		"a backlog":           {admin.Drain{Trouble: "bad_records"}, 60, true},
	} {
		var w lagWatch
		now := time.Now()
		w.isBehind(&admin.SinkState{}, 0, now)
		live := admin.SinkState{
			BacklogRecords: 1, OldestAgeSeconds: c.age,
			Shards: []admin.SinkShard{{BacklogRecords: 1, OldestAgeSeconds: c.age, Drain: c.drain}},
		}
		if got := w.isBehind(&live, 0, now); got != c.yields {
			t.Errorf("%s: yields is %t", name, got)
		}
	}
}
