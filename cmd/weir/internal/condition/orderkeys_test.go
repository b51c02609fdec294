package condition

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
)

func TestTheStatusNamesAKeyAndTheLogOutputDoesNot(t *testing.T) {
	const key, id = "ann@example.com", "sha256:0123456789abcdef"
	for want, change := range map[string]func(*scene){
		"behind": func(s *scene) {
			s.sink.OrderKeys = &admin.OrderKeys{Longest: []admin.KeyQueue{{Key: key, ID: id, Records: 7, AgeSeconds: 300}}}
		},
		"keys_stuck": func(s *scene) { // nothing has been accepted for long, because nothing could be sent
			s.accepted(time.Hour)
			s.sink.OrderKeys = &admin.OrderKeys{Stuck: 1, Worst: []admin.StuckKey{{Key: key, ID: id}}}
			s.sink.Shards[0] = admin.SinkShard{BacklogRecords: 7, Drain: admin.Drain{State: "delivering", WaitsForStuckKeys: true}}
		},
	} {
		s := newScene()
		s.wait(5 * time.Minute)
		change(s)
		Judge(&s.Status, s.facts)
		if len(s.Conditions) != 1 || s.Conditions[0].Name != want || !strings.Contains(s.Conditions[0].Remedy, key) {
			t.Errorf("got %+v, want only %s, with the key", s.Conditions, want)
		}
		var output strings.Builder
		new(Journal).Observe(s.Conditions, s.facts.Now, slog.New(slog.NewTextHandler(&output, nil)))
		if !strings.Contains(output.String(), want) || strings.Contains(output.String(), key) {
			t.Errorf("the log output is %q", &output)
		}
	}
}
