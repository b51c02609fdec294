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
