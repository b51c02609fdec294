package cli

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// suggestedTry runs config init, and returns the arguments of the sink try that it suggests.
func suggestedTry(t *testing.T, args ...string) []string {
	t.Helper()
	said := wantOutput(t, 0, "sink try", append([]string{"config", "init", "weir.toml"}, args...)...)
	line := regexp.MustCompile(`sink try.*`).FindString(said)
	return strings.Fields(strings.ReplaceAll(line, "'", ""))
}

func TestTheSuggestedTrySucceedsAgainstAHealthyApplication(t *testing.T) {
	routes := http.NewServeMux()
	routes.HandleFunc("POST /hooks/stripe", func(http.ResponseWriter, *http.Request) {})
	routes.HandleFunc("POST /orders/{order}/{customer}", func(http.ResponseWriter, *http.Request) {})
	routes.HandleFunc("/down/", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) })
	app := httptest.NewServer(routes)
	defer app.Close()

	t.Chdir(t.TempDir())
	wantOutput(t, 0, "delivered", suggestedTry(t, "--sink-url", app.URL+"/orders/{.order}/{.customer.id}")...)

	t.Chdir(t.TempDir())
	try := suggestedTry(t, "--webhooks", "stripe", "--sink-url", app.URL)
	wantOutput(t, 1, "app-stripe.secret", try...)
	for _, name := range []string{"stripe.secret", "app-stripe.secret"} {
		must(t, os.WriteFile(name, []byte("whsec_0123456789abcdef0123456789"), 0o600))
	}
	wantOutput(t, 0, "reached", try...)
	if out := wantOutput(t, 1, "no path", "sink", "try", "--config", "weir.toml"); strings.Contains(out, "content_type") {
		t.Errorf("the content type gets the blame: %s", out)
	}
	must(t, os.WriteFile("weir.toml", []byte(strings.Replace(fileText(t, "weir.toml"), app.URL, app.URL+"/down/", 1)), 0o600))
	wantOutput(t, 1, "502", try...)
	app.Close()
	wantOutput(t, 1, "refused", try...)
}

func TestAFileIsTriedBeforeTheDaemonLocksIt(t *testing.T) {
	t.Chdir(t.TempDir())
	wantOutput(t, 0, "before you start, send a test record", "config", "init", "--sink-url", "file://out.jsonl")
}

func TestOnlyACommandThatWorksIsSuggestedForAKnownServer(t *testing.T) {
	r2 := "https://" + strings.Repeat("0a", 16) + ".r2.cloudflarestorage.com"
	for url, want := range map[string]string{
		"https://otlp.example/otlp": "weir config init --sink otlp --sink-url",
		r2 + "/bucket":              "weir config init --sink s3 --sink-url",
		r2:                          "it needs --sink s3 and another form",
		"https://a.eu-west-1.aws.clickhouse.cloud:8443": "it needs --sink clickhouse and another form",
		"https://u:p@loki.example/loki/api/v1/push":     "weir config init weir.toml --sink loki",
	} {
		wantOutput(t, 0, want, "config", "init", "--sink-url", url)
	}
}

// slowSink reports progress for an hour, as one does that waits for a host, and then hangs.
type slowSink struct{ sinks.Discard }

func (slowSink) Deliver(ctx context.Context, b sinks.Batch) []sinks.Outcome {
	for range time.Hour / time.Second {
		time.Sleep(time.Second)
		if ctx.Err() != nil {
			return sinks.Same(1, sinks.Outcome{Reason: "interrupted while connecting"})
		}
		b.Progress()
	}
	<-ctx.Done()
	return sinks.Same(1, sinks.Outcome{Verdict: sinks.Retry})
}

func TestATryTimesOutOnlyWithoutProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if o := deliverOnce(t.Context(), slowSink{}, make([]record.Record, 1), time.Minute); o.Verdict != sinks.Retry {
			t.Errorf("%+v", o)
		}
	})
}
