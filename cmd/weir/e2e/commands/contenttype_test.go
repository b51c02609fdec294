package commands

import (
	"net/http"
	"testing"

	"github.com/weir-agent/weir/internal/test/launch"
)

const contentTypeAdvice = `content_type = "application/json"`

func TestJSONIsSentAsJSON(t *testing.T) {
	t.Parallel()
	a := newOwnAPI(t)
	a.startWith(typedSink)
	for _, step := range []struct{ setting, record, sentAs string }{
		{"", "[INFO]text", "application/octet-stream"},
		{"", `{"n":1}`, "application/json"},
		{"format = 'request'", ` [1]`, "application/json"},
		{"content_type = 'application/octet-stream'", `{"n":2}`, "application/octet-stream"},
		{"format = 'ndjson'", `{"n":3}`, "application/x-ndjson"},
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
