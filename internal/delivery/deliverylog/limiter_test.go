package deliverylog

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"time"
)

func TestRepeatedLogLinesAreSuppressed(t *testing.T) {
	var out bytes.Buffer
	l := newLimiter(slog.NewTextHandler(&out, nil))
	at := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	say := func(after time.Duration, shard int, text string) {
		r := slog.NewRecord(at.Add(after), slog.LevelError, "a step failed", 0)
		r.AddAttrs(slog.Int("shard", shard), slog.String("error", text))
		if err := l.Handle(t.Context(), r); err != nil {
			t.Fatal(err)
		}
	}
	say(0, 0, "first")
	for i := range 5 {
		say(time.Duration(i)*time.Second, 0, "left out")
	}
	say(time.Second, 1, "other shard")
	say(repeatAfter, 0, "again")
	got := out.String()
	if strings.Count(got, "\n") != 3 || strings.Contains(got, `"left out"`) ||
		!strings.Contains(got, `error="other shard"`) || !strings.Contains(got, "error=again repeats_left_out=5") {
		t.Errorf("got\n%s", got)
	}
	for i := range 10 * maxRemembered {
		say(0, i, "many kinds")
	}
	if n := len(l.mem.lines); n > maxRemembered {
		t.Errorf("%d kinds are remembered", n)
	}
}

func TestALineAboutOneReceiverHidesNoneAboutAnother(t *testing.T) {
	var out bytes.Buffer
	log := Limited(slog.New(slog.NewTextHandler(&out, nil)))
	log.Warn("a receiver cannot be used", "url", "a")
	log.Warn("a receiver cannot be used", "url", "b")
	if !strings.Contains(out.String(), "url=b") {
		t.Errorf("got\n%s", &out)
	}
}
