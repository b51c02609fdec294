package observe

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain"
)

// Every lasting outage is logged, even right after a blip: when it begins, while it continues, and
// with its duration when it ends.
func TestLastingOutagesAreLogged(t *testing.T) {
	var out bytes.Buffer
	o := NewOutages(slog.New(slog.NewTextHandler(&out, nil)), func(int) string { return "no route" })
	now := time.Date(2026, 12, 1, 9, 0, 0, 0, time.UTC)
	pass := func(d time.Duration) {
		for range d / time.Second {
			now = now.Add(time.Second)
			o.poll(now)
		}
	}
	wants := func(step string, want ...string) {
		t.Helper()
		lines := strings.Split(strings.TrimSpace(out.String()), "\n")
		if out.Len() == 0 {
			lines = nil
		}
		out.Reset()
		if len(lines) != len(want) {
			t.Fatalf("%s: %d lines, want %d: %q", step, len(lines), len(want), lines)
		}
		for i := range want {
			for part := range strings.SplitSeq(want[i], "|") {
				if !strings.Contains(lines[i], part) {
					t.Errorf("%s: %q, want %q in it", step, lines[i], part)
				}
			}
		}
	}
	o.changed(0, drain.Retrying, "no route", now)
	pass(2 * time.Second)
	o.changed(0, drain.Delivering, "", now)
	pass(3 * time.Second)
	wants("a blip")
	o.changed(0, drain.Retrying, "no route", now)
	pass(12 * time.Minute)
	wants("an outage after the blip",
		`level=WARN|"delivery is failing"|shard=0|state=retrying|why="no route"`,
		`"delivery is still failing"|for=5m`, `"delivery is still failing"|for=10m`)
	o.changed(0, drain.Idle, "", now)
	pass(5 * time.Second)
	wants("it ended a moment ago")
	pass(time.Minute)
	wants("it is over", `level=INFO|"delivery recovered"|failed_for=12m5s`)
	o.changed(1, drain.Held, "no route", now)
	pass(time.Second)
	wants("held", `"delivery is failing"|shard=1|state=held`)
	pass(time.Minute)
	o.changed(1, drain.DeadLetterFull, "no room", now)
	o.changed(1, drain.Held, "no route", now)
	o.changed(1, drain.DeadLetterFull, "no room", now)
	pass(10 * time.Second)
	wants("another state", `"delivery is failing"|state=deadletter_full|why="no room"`)
	o.changed(1, drain.Delivering, "", now)
	wants("its end", `"delivery recovered"|shard=1`)
}
