package daemon

import (
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
)

func TestRefusalsColourTheSummaryForAMinute(t *testing.T) {
	e, at := &entrance{name: "http"}, time.Now()
	want := func(level string, after time.Duration) {
		t.Helper()
		if a := admitted([]admin.SourceState{e.status(at.Add(after))}, at.Add(after)); a.Level != level {
			t.Errorf("after %v: %+v, want %s", after, a, level)
		}
	}
	want("good", 0)
	e.note("busy", true, at)
	want("warn", 0)
	e.note("wrong\x1b\u202etoken", false, at)
	e.note("busy", true, at)
	want("bad", 59*time.Second)
	want("good", time.Minute)
	if got := e.status(at).LastRefusal.Reason; got != "wrong token" {
		t.Errorf("the reason is %q", got)
	}
}
