package config

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/test/testtier"
)

type keys map[string]string

// reloadBases are running configurations that tail a file, by the prefix of the keys that are tried in them.
var reloadBases = []struct {
	prefix string
	keys   keys
}{
	{"", keys{"sink.type": `"file"`}},
	{"source.weida.", keys{"source.weida.listen": `["127.0.0.1:1"]`, "source.weida.anybody": "true"}},
	{"sink.id_from", keys{"sink.type": `"http"`, "sink.http.url": `"https://127.0.0.1:1"`}},
	{"sink.http.", keys{"sink.http.url": `"https://127.0.0.1:1"`, "source.file.container": "true"}},
	{"sink.http.", keys{"sink.http.url": `"https://127.0.0.1:1"`, "sink.http.preset": `"loki"`}},
	{"sink.http.", keys{"sink.http.url": `"https://127.0.0.1:1"`, "sink.http.preset": `"elasticsearch"`}},
	{"sink.kafka.", keys{"sink.kafka.brokers": `"127.0.0.1:1"`, "sink.kafka.topic": `"t"`}},
	{"sink.nats.", keys{"sink.nats.url": `"nats://127.0.0.1:1"`, "sink.nats.subject": `"s"`}},
	{"sink.postgres.", keys{"sink.postgres.url": `"postgres://127.0.0.1:1"`}},
	{"sink.mysql.", keys{"sink.mysql.url": `"mysql://u@127.0.0.1:1/d"`}},
}

// otherValues returns values to try for a key, in TOML. Those that use the line's file come first.
func otherValues(d setting.Description) (values []string) {
	for _, choice := range d.Choices {
		values = append(values, fmt.Sprintf("%q", choice))
	}
	switch {
	case values != nil:
		return values
	case d.Kind == "size":
		return []string{`"7MiB"`, `"700MiB"`, `"7KiB"`}
	case d.Kind == "duration":
		return []string{`"7s"`, `"7m"`, `"7ms"`}
	case d.Kind == "bool":
		return []string{"true", "false"}
	case d.Kind == "string":
		return []string{`"{file}"`, `"seven"`, `"127.0.0.1:7"`, `"http://127.0.0.1:7"`, `"{.seven}"`}
	}
	return []string{
		"7", "7000", `{ seven = "{file}" }`, `["socket", "file"]`, `["127.0.0.1:7"]`, `[7]`, `"0660"`,
		`["{.seven}=7"]`,
	}
}

func (k keys) load(file string) (Config, error) {
	text := ""
	for key, value := range k {
		text += key + " = " + value + "\n"
	}
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		return Config{}, err
	}
	return Load(setting.Source{File: file})
}

func valueOf(c *Config, key string) string {
	all := c.loader.Values()
	return all[slices.IndexFunc(all, func(v setting.Value) bool { return v.Key == key })].Value
}

// appliesOnReload has the prefixes of the keys that the daemon's reload acts on, or that it reads at each use.
var appliesOnReload = []string{
	"drain.", "sink.", "runtime.", "log.level", "shutdown_timeout", "deliver_before_exit", "fail_if_undelivered",
	"wab.max_bytes", "wab.min_free_bytes", "wab.retention",
	"source.weida.peers", "source.weida.ca_file", "source.weida.anybody",
}

func TestAReloadAppliesEverySettingOrAsksForARestart(t *testing.T) {
	testtier.Full(t)
	file := filepath.Join(t.TempDir(), "weir.toml")
	all := slices.DeleteFunc(setting.Describe(new(Config)), func(d setting.Description) bool {
		return strings.Contains(d.Name, "[]") // these repeat the keys of [sink] and [source]
	})
	tried := map[string]bool{}
	for _, base := range reloadBases {
		before := keys{"source.file.paths": `["/a"]`}
		if kind, isSink := strings.CutPrefix(base.prefix, "sink."); isSink {
			before["sink.type"] = fmt.Sprintf("%q", strings.TrimSuffix(kind, "."))
		}
		maps.Copy(before, base.keys)
		running, err := before.load(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range all {
			if !strings.HasPrefix(d.Name, base.prefix) {
				continue
			}
			for _, value := range otherValues(d) {
				after := maps.Clone(before)
				after[d.Name] = value
				next, err := after.load(file)
				if err != nil || valueOf(&next, d.Name) == valueOf(&running, d.Name) {
					continue
				}
				tried[d.Name] = true
				checkReload(t, &running, next, d.Name)
				if d.Choices == nil {
					break
				}
			}
		}
	}
	// A sink with only needs another beside it, for the other records.
	withOnly := func(rule string) Config {
		return mustLoadText(t, "[[sink]]\nname = 'rest'\ntype = 'discard'\n[[sink]]\nname = 'a'\ntype = 'file'\nonly = ['"+rule+"']")
	}
	running := withOnly("{.seven}=6")
	checkReload(t, &running, withOnly("{.seven}=7"), "sink[1].only")
	tried["sink.only"] = true
	for _, d := range all {
		// A key that is valid only together with others is covered by its declaration alone.
		isApplied := slices.ContainsFunc(appliesOnReload, func(p string) bool { return strings.HasPrefix(d.Name, p) })
		if d.Reload && (!isApplied || !tried[d.Name]) {
			t.Errorf("%s is declared reloadable; the daemon applies it: %v; it was tried: %v", d.Name, isApplied, tried[d.Name])
		}
	}
	t.Logf("changed %d of %d keys", len(tried), len(all))
}

func checkReload(t *testing.T, running *Config, next Config, key string) {
	t.Helper()
	want := valueOf(&next, key)
	u, err := running.UpdateTo(next)
	if err != nil {
		t.Fatalf("%s = %s: %v", key, want, err)
	}
	waits := slices.Contains(u.NeedRestart, key)
	if waits == slices.Contains(u.Changed, key) {
		t.Errorf("%s = %s: changed %q, and %q need a restart", key, want, u.Changed, u.NeedRestart)
	}
	if !slices.Equal(u.Config.Routes(), running.Routes()) {
		t.Errorf("%s = %s needs the routes %v, but the sources keep theirs", key, want, u.Config.Routes())
	}
	if waits {
		want = valueOf(running, key)
	}
	if got := valueOf(&u.Config, key); got != want {
		t.Errorf("%s is %s, want %s", key, got, want)
	}
}

func TestALabelNeedsARestartOnlyIfItsValueIsNotStored(t *testing.T) {
	for _, header := range []string{"[sink]", "[[sink]]"} {
		with := func(label string) Config {
			return mustLoadText(t, "source.file.paths = ['/a']\n"+header+"\ntype = 'http'\nhttp.preset = 'loki'\n"+
				"http.url = 'http://127.0.0.1:1'\nhttp.labels.l = '"+label+"'")
		}
		for _, first := range []string{"text", "{file}"} {
			running := with(first)
			for _, label := range []string{"{date}", "{file}", "{file}", "other", "{file}"} {
				u, err := running.UpdateTo(with(label))
				if want := label == "{file}" && first == "text"; err != nil || (len(u.NeedRestart) > 0) != want {
					t.Fatalf("%s, from %s to %s: %q, %v", header, first, label, u.NeedRestart, err)
				}
				running = u.Config
			}
		}
	}
}

func TestAnOrderKeyNeedsARestartIfItsValueIsNotStored(t *testing.T) {
	const source = "source.file.paths = ['/a']\n"
	for _, layout := range []string{
		"[drain]\n%s\n[sink]\n%s", "[drain]\n%s\n[[sink]]\n%s",
		"[sink.drain]\n%s\n[sink]\n%s", "[[sink]]\n%[2]s\n[sink.drain]\n%[1]s",
	} {
		with := func(drain string) Config {
			return mustLoadText(t, source+fmt.Sprintf(layout, drain, "type = 'http'\nhttp.url = 'http://127.0.0.1:1'"))
		}
		for key, waits := range map[string]bool{"{file}": true, "{.order}": false} {
			running := with("")
			u, err := running.UpdateTo(with("never_overtake = true\norder_key = '" + key + "'"))
			if err != nil || (len(u.NeedRestart) > 0) != waits {
				t.Fatalf("%q with %s: %q need a restart, error %v", layout, key, u.NeedRestart, err)
			}
			// Without its key, never_overtake would mean strict order.
			got := u.Config.DrainOf(u.Config.AllSinks()[0])
			if got.NeverOvertake == waits || (got.OrderKey == key) == waits {
				t.Errorf("%q with %s: runs with order_key %q and never_overtake %v", layout, key, got.OrderKey, got.NeverOvertake)
			}
		}
	}
}
