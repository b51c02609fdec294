package history

import (
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/vfstest"
)

func TestDeliveredBefore(t *testing.T) {
	begun := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	const none = -1
	idle, queued := Sample{}, Sample{State: Queued}
	behind := func(age float32) Sample { return Sample{Backlog: 5, Age: age} }
	for name, c := range map[string]struct {
		samples  map[int]Sample // by second
		at, safe int
		cause    Cause
	}{
		"no history":                {nil, 100, none, NoSamples},
		"only later samples":        {map[int]Sample{100: idle}, 50, none, NoSamples},
		"idle":                      {map[int]Sample{80: idle, 90: idle, 100: idle}, 105, 90, BetweenSamples},
		"a batch in flight":         {map[int]Sample{90: behind(0.2)}, 105, 88, BetweenSamples},
		"a backlog":                 {map[int]Sample{90: behind(60)}, 105, 28, InBacklog},
		"a backlog that just ended": {map[int]Sample{90: behind(60), 100: idle}, 105, 28, InBacklog},
		"a backlog that just began": {map[int]Sample{90: idle, 110: behind(19)}, 105, 90, InBacklog},
		"a later backlog":           {map[int]Sample{90: idle, 200: behind(50)}, 105, 90, BetweenSamples},
		"the daemon was down":       {map[int]Sample{90: behind(60), 900: idle}, 500, 28, InBacklog},
		"a parked record":           {map[int]Sample{40: behind(3), 50: queued, 90: queued}, 105, 35, InQueue},
		"a queue since the start":   {map[int]Sample{50: queued, 90: queued}, 105, none, InQueue},
	} {
		disk := vfstest.NewDisk()
		h, err := Open(disk)
		if err != nil {
			t.Fatal(err)
		}
		at := func(second int) time.Time { return begun.Add(time.Duration(second) * time.Second) }
		for second, s := range c.samples {
			if err := h.Add(at(second), s); err != nil {
				t.Fatal(err)
			}
		}
		for _, p := range h.Since(begun, at(1000)) {
			if p.Sample[State] != 0 {
				t.Errorf("%s: the API gets the state %v", name, p.Sample[State])
			}
		}
		if err := h.Close(); err != nil {
			t.Fatal(err)
		}
		want := at(c.safe)
		if c.safe == none {
			want = time.Time{}
		}
		if safe, cause := Read(disk).DeliveredBefore(at(c.at)); !safe.Equal(want) || cause != c.cause {
			t.Errorf("%s: got %v and cause %d, want %v and %d", name, safe, cause, want, c.cause)
		}
	}
}
