package condition

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
)

func TestASinkThatIsBehindNamesOnlyTheSettingThatWouldHelp(t *testing.T) {
	now := newScene().facts.Now
	for _, tc := range []struct {
		requests admin.Requests
		want     string
	}{
		{admin.Requests{Limit: 4, Maximum: 64}, ""},
		{admin.Requests{Limit: 4, Maximum: 64, AtLimit: true}, "FLOOR"},
		{admin.Requests{Limit: 64, Maximum: 64, AtLimit: true}, "MAXIMUM"},
		{admin.Requests{Limit: 4, Maximum: 64, AtLimit: true, LastTimeout: new(now.Add(-time.Minute))}, "TIMEOUT"},
		{admin.Requests{Limit: 4, Maximum: 64, AtLimit: true, LastTimeout: new(now.Add(-time.Hour))}, "FLOOR"},
	} {
		s := newScene()
		s.wait(time.Minute)
		s.sink.Requests = tc.requests
		s.known.RequestSettings = RequestSettings{30 * time.Second, "TIMEOUT", false, "FLOOR", "MAXIMUM"}
		text := s.textOf("behind")
		for _, name := range []string{"TIMEOUT", "FLOOR", "MAXIMUM"} {
			if strings.Contains(text, name) != (name == tc.want) {
				t.Errorf("%+v: got %q, want only %q", tc.requests, text, tc.want)
			}
		}
	}
}

func TestASinkThatThePaceDelaysIsGivenTheFloorThatKeepsUp(t *testing.T) {
	const keepsUp = ". That would keep up, and deliver the backlog in about "
	for name, tc := range map[string]struct {
		waiting          int64
		age              time.Duration
		secondsPerRecord float64
		want             string
	}{
		"a job":            {600, time.Minute, 0.5, "FLOOR to 10" + keepsUp + "1 min"},
		"batches":          {614_400, time.Minute, 0.5 / 1024, "FLOOR to 10" + keepsUp + "1 min"},
		"an hour":          {36_000, time.Hour, 0.5, "FLOOR to 55" + keepsUp + "6 min"},
		"over the maximum": {6000, time.Minute, 0.5, "in 1 min, weir would need about 100"},
		"enough already":   {120, time.Minute, 0.5, "raise FLOOR"},
		"an unknown cost":  {600, time.Minute, 0, "raise FLOOR"},
	} {
		s := newScene()
		s.wait(tc.age)
		s.sink.Balance.Waiting = tc.waiting
		s.sink.Requests = admin.Requests{Limit: 2, Maximum: 64, AtLimit: true}
		s.known.FloorSetting = "FLOOR"
		s.known.SecondsPerRecord = tc.secondsPerRecord
		if text := s.textOf("behind"); !strings.HasSuffix(text, tc.want) {
			t.Errorf("%s: got %q, want it to end in %q", name, text, tc.want)
		}
	}
}
