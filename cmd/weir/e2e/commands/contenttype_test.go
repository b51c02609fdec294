package commands

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/test/launch"
)

const contentTypeAdvice = `content_type = "application/json"`

func TestJSONWithoutAContentTypeGetsOnlyAHint(t *testing.T) {
	t.Parallel()
	a := newOwnAPI(t)
	a.startWith(typedSink)
	for _, step := range []struct {
		setting, record, sentAs string
		hint                    bool
	}{
		{"", "[INFO]text", "application/octet-stream", false},
		{"", `{"n":1}`, "application/octet-stream", true},
		{"content_type = 'application/octet-stream'", `{"n":2}`, "application/octet-stream", false},
		{"format = 'ndjson'", `{"n":3}`, "application/x-ndjson", false},
		{contentTypeAdvice, `{"n":4}`, "application/json", false},
	} {
		a.configure(typedSink + step.setting)
		a.run("reload", 0)
		a.push(step.record)
		a.run("drain wait", 0)
		a.mu.Lock()
		if a.lastType != step.sentAs {
			t.Errorf("%+v: sent as %s", step, a.lastType)
		}
		a.mu.Unlock()
		for _, line := range []string{"status", "status --check=warn", "sink try " + step.record} {
			if out := a.run(line, 0); strings.Contains(out, contentTypeAdvice) != step.hint {
				t.Errorf("%+v: weir %s: %s", step, line, out)
			}
		}
	}
	a.Stop()
	if n := strings.Count(fmt.Sprint(a.Log), "content_type is not set"); n != 1 {
		t.Errorf("the hint was logged %d times:\n%s", n, a.Log)
	}
}

func TestA415NamesTheSetting(t *testing.T) {
	t.Parallel()
	a := newOwnAPI(t)
	a.failWith.Store(http.StatusUnsupportedMediaType)
	a.startWith(typedSink + "content_type = 'text/plain'")
	a.push("{}")
	a.AwaitStatus("a hold", func(st launch.Status) bool { return st.Shards[0].Drain.State == "held" })
	a.want("status", 0, contentTypeAdvice)
	a.want("sink try", 1, contentTypeAdvice)
}
