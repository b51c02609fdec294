package cli

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const outboxURL = "postgres://weir@127.0.0.1:1/app"

func TestAnOutboxStarterIsValidForEachSink(t *testing.T) {
	for sink, keepsOrder := range map[string]bool{
		"http://127.0.0.1:1/events":              true,
		"postgres://u@127.0.0.1:1/x":             true,
		"mysql://u@127.0.0.1:1/x":                true,
		"kafka://127.0.0.1:1/t":                  true,
		"nats://127.0.0.1:1/s":                   true,
		"file://out.jsonl":                       true,
		"weida+unix://hub.sock/records":          true,
		"http://127.0.0.1:1 --sink victorialogs": true,
		"clickhouse://127.0.0.1:1/x":             false,
		"s3://bucket/events?region=eu-central-1": false,
		"http://127.0.0.1:1 --sink otlp":         false,
		"http://127.0.0.1:1 --sink loki":         false,
	} {
		t.Chdir(t.TempDir())
		args := append([]string{"config", "init", "weir.toml", "--outbox", outboxURL, "--sink-url"}, strings.Fields(sink)...)
		wantOutput(t, 0, "CREATE TABLE outbox", args...)
		wantOutput(t, 0, "is valid", "config", "check", "--strict", "--config", "weir.toml")
		if text := fileText(t, "weir.toml"); strings.Contains(text, "\norder_key = ") != keepsOrder {
			t.Errorf("%s: the order key is wrong in:\n%s", sink, text)
		}
	}
}

func TestAnOutboxStarterPrintsOnlySQLToStandardOutput(t *testing.T) {
	t.Chdir(t.TempDir())
	sql := output(t, "config", "init", "weir.toml", "--outbox", "postgresql://app%20user@127.0.0.1:1/app?schema=Shop",
		"--sink-url", "http://127.0.0.1:1/")
	if !strings.HasPrefix(sql, `CREATE TABLE "Shop".outbox`) || !strings.HasSuffix(sql, `TO "app user";`+"\n") {
		t.Errorf("the output is:\n%s", sql)
	}
}

func TestEachPasswordOfAnOutboxStarterGetsItsOwnFile(t *testing.T) {
	const database, sink = "postgres://weir:first-secret@127.0.0.1:1/app", "mysql://u:second-secret@127.0.0.1:1/x"
	for _, c := range []struct {
		args  string
		files map[string]string
	}{
		{database + " --sink-url file://out", map[string]string{"weir.password": "first"}},
		{database + " --sink-url file://out --save-password db", map[string]string{"db": "first"}},
		{outboxURL + " --sink-url " + sink, map[string]string{"weir.password": "second"}},
		{database + " --sink-url " + sink, map[string]string{"weir-outbox.password": "first", "weir.password": "second"}},
		{
			database + " --sink-url " + sink + " --save-password a",
			map[string]string{"a-outbox.password": "first", "a": "second"},
		},
	} {
		t.Chdir(t.TempDir())
		said := wantOutput(t, 0, "moved the password", strings.Fields("config init weir.toml --outbox "+c.args)...)
		text := fileText(t, "weir.toml")
		if strings.Contains(said+text, "-secret") {
			t.Errorf("%s: a password is in the output or the configuration:\n%s%s", c.args, said, text)
		}
		for name, want := range c.files {
			if got := fileText(t, name); got != want+"-secret\n" || !strings.Contains(text, "/"+name+`"`) {
				t.Errorf("%s: %s has %q, and the configuration is:\n%s", c.args, name, got, text)
			}
		}
	}
}

func TestARefusedOutboxStarterLeavesNoFile(t *testing.T) {
	t.Chdir(t.TempDir())
	const sink = " --sink-url http://127.0.0.1:1/"
	for args, want := range map[string]string{
		outboxURL:                                  "--outbox needs the destination's address",
		outboxURL + sink + " --webhooks stripe":    "cannot be combined with --webhooks",
		"mysql://u@127.0.0.1:1/app" + sink:         "--outbox: an outbox must be in PostgreSQL",
		"app" + sink:                               "--outbox: ",
		outboxURL + " --sink-url ftp://127.0.0.1/": "--sink-url: ",
	} {
		wantOutput(t, 2, want, strings.Fields("config init weir.toml --outbox "+args)...)
	}
	wantOutput(t, 1, "missing", "config", "init", "weir.toml", "--outbox", "postgres://u:p@127.0.0.1:1/app",
		"--sink-url", "mysql://u:p@127.0.0.1:1/x", "--save-password", filepath.Join("missing", "a"))
	if left, err := os.ReadDir("."); err != nil || len(left) > 0 {
		t.Errorf("the directory has %v: %v", left, err)
	}
}

func TestTheSuggestedTryOfAnOutboxNeedsNoDatabase(t *testing.T) {
	app := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer app.Close()
	t.Chdir(t.TempDir())
	wantOutput(t, 0, "delivered", suggestedTry(t, "--outbox", outboxURL, "--sink-url", app.URL)...)
}
