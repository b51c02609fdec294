//go:build !nopostgres

package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/setting"
)

func loadOutbox(t *testing.T, text string, env ...string) (Config, error) {
	file := filepath.Join(t.TempDir(), "weir.toml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(text, "[[sink]]") {
		env = append(env, "WEIR_SINK=discard")
	}
	return Load(setting.Source{File: file, Env: env})
}

func TestWhatAnOutboxRefuses(t *testing.T) {
	const url = "[source.outbox]\nurl = 'postgres://weir@db/app'\n"
	const outbox = url + "done = 'delete'\n"
	const otherSink = "[[sink]]\ntype = 'discard'\n[[sink]]\nname = 'pushes'\ntype = 'discard'\nsource = ['socket']\n"
	named := func(name, user, table string) string {
		return fmt.Sprintf("[[source]]\nname = %q\ntype = 'outbox'\n[source.outbox]\nurl = 'postgres://%s@db/app'\n"+
			"done = 'delete'\ntable = %q\n", name, user, table)
	}
	for text, want := range map[string]string{
		named("a", "weir", "outbox") + named("b", "weir", "events"):         "",
		named("a", "weir", "outbox") + named("b", "other", "public.outbox"): "is the table of source a too",
		outbox:                                                 "",
		url:                                                    "source.outbox.done: is required",
		url + "done = 'payload'":                               "already used",
		outbox + "table = 'a.b.c'":                             "neither name nor schema.name",
		outbox + "lease_table = 'outbox'":                      "must differ",
		outbox + "lease = '10ms'":                              "source.outbox.lease",
		outbox + "[drain]\nmax_age = '1h'":                     "drain.max_age: cannot be used for sink default",
		outbox + "[drain]\nfresh_first = true":                 "drain.fresh_first: cannot be used",
		outbox + "[sink]\nwhen_full = 'skip_oldest'":           "sink.when_full: cannot be used",
		outbox + otherSink + "drain.max_age = '1h'":            "",
		"[source.outbox]\ndone = 'delete'\nurl = 'mysql://db'": "must start with postgres://",
		"[source.outbox]\ndone = 'delete'\nurl = 'postgres://u:hush@db/a'": "contains a password",
	} {
		_, err := loadOutbox(t, text)
		got := fmt.Sprint(err)
		if (err == nil) != (want == "") || !strings.Contains(got, want) || strings.Contains(got, "hush") {
			t.Errorf("%s\ngot %v, want %q", text, err, want)
		}
	}
}

// With one number for both, the outbox would withdraw the acked records that the hub has left in the log.
func TestAnOutboxDoesNotInheritTheRouteOfAHub(t *testing.T) {
	const source = "[[source]]\nname = 'orders'\n"
	hub, err := loadOutbox(t, source+"type = 'weida'\n[source.weida]\nlisten = ['127.0.0.1:7443']\npeers = ['e sha256:"+
		strings.Repeat("1", 64)+"']")
	if err != nil {
		t.Fatal(err)
	}
	outbox, err := loadOutbox(t, source+"type = 'outbox'\n[source.outbox]\nurl = 'postgres://db/a'\ndone = 'delete'")
	if err != nil {
		t.Fatal(err)
	}
	var stored Numbers
	copy(stored[:], hub.Routes())
	if n := stored.Of(outbox.Routes()[1]); n >= 0 {
		t.Errorf("the outbox gets the number of %+v", stored[n])
	}
}

func TestAnOutboxTakesAPlatformsURLAndNeverShowsItsPassword(t *testing.T) {
	const url = "postgresql://u:hush-hush@a:1,b:2/db?schema=app&pgbouncer=true"
	file := filepath.Join(t.TempDir(), "url")
	if err := os.WriteFile(file, []byte(url+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	const done = "WEIR_SOURCE_OUTBOX_DONE=delete"
	for text, env := range map[string][]string{
		"":   {done, "WEIR_SOURCE_OUTBOX_URL=" + url},
		"\n": {done, "WEIR_SOURCE_OUTBOX_URL_FILE=" + file},
		"[[source]]\ntype = 'outbox'\n[source.outbox]\ndone = 'delete'\nurl_env = 'DATABASE_URL'": {"DATABASE_URL=" + url},
	} {
		c, err := loadOutbox(t, text, env...)
		if err != nil {
			t.Fatal(err)
		}
		o := c.AllSources()[0].outbox()
		got := fmt.Sprint(o.URL, " ", o.Table, " ", o.LeaseTable, " ", o.Given.HasSecret)
		if want := "postgresql://u@a:1,b:2/db app.outbox app.weir_leases true"; got != want {
			t.Errorf("%v: got %s, want %s", env, got, want)
		}
		if shown := fmt.Sprint(c.loader.Values()); strings.Contains(shown, "hush") {
			t.Errorf("%v: the password is in %s", env, shown)
		}
	}
}
