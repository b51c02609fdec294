package config

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/setting/secret"
	"github.com/weir-agent/weir/sinks/httpsink"
	"github.com/weir-agent/weir/sinks/weidasink"
)

// Each file in testdata/bad yields exactly the errors in its .want file, with file name and line
// number where the error has one.
func TestBadFiles(t *testing.T) {
	files, err := filepath.Glob("testdata/bad/*.toml")
	if err != nil || len(files) < 10 {
		t.Fatalf("%d files, %v", len(files), err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			want, err := os.ReadFile(strings.TrimSuffix(file, ".toml") + ".want")
			if err != nil {
				t.Fatal(err)
			}
			_, err = Load(setting.Source{File: file})
			if err == nil {
				t.Fatal("no error")
			}
			lines := strings.Split(err.Error(), "\n")
			for w := range strings.Lines(string(want)) {
				w = strings.TrimSuffix(w, "\n")
				if w[0] >= '0' && w[0] <= '9' {
					w = file + ":" + w
				}
				found := false
				for _, l := range lines {
					found = found || strings.HasPrefix(l, w)
				}
				if !found {
					t.Errorf("no line begins with %q:\n%v", w, err)
				}
			}
			if n := strings.Count(string(want), "\n"); len(lines) != n {
				t.Errorf("%d lines, want %d:\n%v", len(lines), n, err)
			}
		})
	}
}

func TestFlagsBeatEnvironmentBeatsFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "weir.toml")
	if err := os.WriteFile(file,
		[]byte("[wab]\ndir = \"file\"\nshards = 2\nsegment_bytes = \"1MiB\"\n[log]\nlevel = \"warn\"\n"),
		0o600); err != nil {
		t.Fatal(err)
	}
	got, err := Load(setting.Source{
		File: file,
		Env: []string{
			"WEIR_WAB_SHARDS=3", "WEIR_DATA_DIR=env", "WEIR_SOCKET_PEER_UIDS=1, 2", "WEIR_LOG_LEVEL=",
			"WEIR_SOMETHING=else", "PATH=/bin",
		},
		Flags: map[string]string{"wab.dir": "flag"},
	})
	if err != nil {
		t.Fatal(err)
	}
	if got.WAB.Dir != "flag" || got.WAB.Shards != 3 || got.WAB.SegmentBytes != 1<<20 || got.Log.Level != "warn" {
		t.Errorf("got %+v", got.WAB)
	}
	if !reflect.DeepEqual(got.Socket.PeerUIDs, []uint32{1, 2}) {
		t.Errorf("peer_uids %v", got.Socket.PeerUIDs)
	}
	if got.Socket.Path != filepath.Join("flag", "weir.sock") ||
		got.Sink.Target() != filepath.Join("flag", "delivered.jsonl") {
		t.Errorf("paths do not follow the data directory: %q, %q", got.Socket.Path, got.Sink.Target())
	}
}

// options returns the options for a sink type.
func options[O any](c *Config, name string) *O {
	o, _ := any(c.Sink.byType[name].Options).(*O)
	return o
}

// --sink-url and WEIR_SINK_URL apply to the selected sink type, however it was selected.
func TestSinkURLAppliesToSelectedType(t *testing.T) {
	file := filepath.Join(t.TempDir(), "weir.toml")
	pin := "weida://sha256:" + strings.Repeat("a", 64)
	text := "[sink]\ntype = \"weida\"\n[sink.weida]\nurl = \"" + pin + "@file:1/q\"\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		name        string
		src         setting.Source
		weida, http string
	}{
		{"file", setting.Source{File: file}, pin + "@file:1/q", ""},
		{
			"flag over file",
			setting.Source{File: file, Flags: map[string]string{"sink-url": pin + "@flag:1/q"}},
			pin + "@flag:1/q", "",
		},
		{
			"variable over file",
			setting.Source{File: file, Env: []string{"WEIR_SINK_URL=" + pin + "@env:1/q"}},
			pin + "@env:1/q", "",
		},
		{
			"type and address by variables",
			setting.Source{Env: []string{"WEIR_SINK_URL=" + pin + "@env:1/q", "WEIR_SINK=weida"}},
			pin + "@env:1/q", "",
		},
		{
			"type by flag, address by variable",
			setting.Source{
				File: file, Env: []string{"WEIR_SINK_URL=http://env/", "WEIR_SINK_TYPE=weida"},
				Flags: map[string]string{"sink.type": "http"},
			},
			pin + "@file:1/q", "http://env/",
		},
		{"a sink without an address", setting.Source{Env: []string{"WEIR_SINK_URL=http://env/"}}, "", "http://env/"},
		{
			"the long variable says which",
			setting.Source{File: file, Env: []string{"WEIR_SINK_HTTP_URL=http://env/"}},
			pin + "@file:1/q", "http://env/",
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			got, err := Load(tc.src)
			if err != nil {
				t.Fatal(err)
			}
			weida, http := options[weidasink.Options](&got, "weida").URL, options[httpsink.Options](&got, "http").URL
			if weida != tc.weida || http != tc.http {
				t.Errorf("weida %q, http %q; want %q, %q", weida, http, tc.weida, tc.http)
			}
		})
	}
}

func TestBadEnvironmentAndFlags(t *testing.T) {
	_, err := Load(setting.Source{
		Env:   []string{"WEIR_DRAIN_LINGER=soon", "WEIR_DRAIN_LINGR=1s"},
		Flags: map[string]string{"wab.dir": ""},
	})
	if err == nil || !strings.Contains(err.Error(), "WEIR_DRAIN_LINGER: drain.linger: ") ||
		!strings.Contains(err.Error(), "--data-dir: wab.dir: is empty") ||
		!strings.Contains(err.Error(), "WEIR_DRAIN_LINGR: unknown variable: did you mean WEIR_DRAIN_LINGER?") {
		t.Errorf("got %v", err)
	}
}

func TestDefaultsAreValid(t *testing.T) {
	got, err := Load(setting.Source{})
	if err != nil {
		t.Fatal(err)
	}
	if got.Drain.Linger != 200*time.Millisecond || got.Socket.MaxConnections != 1024 ||
		got.Admin.Listen != "127.0.0.1:9185" {
		t.Errorf("got %+v", got)
	}
}

// An address without a type selects the sink by its scheme, or is rejected. Records never silently
// go somewhere else.
func TestAddressChoosesTheSink(t *testing.T) {
	pin := "weida://sha256:" + strings.Repeat("a", 64) + "@h:7443/q"
	for _, tc := range []struct {
		flags map[string]string
		env   []string
		file  string
		want  string // the type, or part of the error
	}{
		{flags: map[string]string{"sink-url": "https://h/in"}, want: "http"},
		{env: []string{"WEIR_SINK_URL=http://h/in"}, want: "http"},
		{flags: map[string]string{"sink-url": pin}, want: "weida"},
		{flags: map[string]string{"sink-url": "postgres://u@h/db"}, want: "postgres"},
		{flags: map[string]string{"sink-url": "broker:9092"}, want: "pass --sink too"},
		{flags: map[string]string{"sink-url": "ftp://h"}, want: "pass --sink too"},
		{flags: map[string]string{"sink-url": "http://h/in", "sink.type": "file"}, want: "has no address"},
		{
			flags: map[string]string{"sink-url": "http://h/in"}, file: "[sink]\ntype = \"discard\"\n",
			want: "has no address",
		},
		{file: "[sink.http]\nurl = \"http://h/in\"\n", want: "http"},
		{file: "[sink.http]\nurl = \"http://h/in\"\n", env: []string{"WEIR_SINK=file"}, want: "file"},
		{want: "file"},
	} {
		src := setting.Source{Env: tc.env, Flags: tc.flags}
		if tc.file != "" {
			src.File = filepath.Join(t.TempDir(), "weir.toml")
			if err := os.WriteFile(src.File, []byte(tc.file), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		cfg, err := Load(src)
		if err == nil && cfg.Sink.Type != tc.want || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%v %v %q: type %q, %v; want %q", tc.flags, tc.env, tc.file, cfg.Sink.Type, err, tc.want)
		}
	}
}

// Each key in the reference has help in full sentences.
func TestEveryKeyHasHelp(t *testing.T) {
	var b strings.Builder
	if err := setting.Reference(&b, new(Config)); err != nil {
		t.Fatal(err)
	}
	entries := strings.Split(b.String(), "\n- ")[1:]
	if len(entries) < 100 {
		t.Fatalf("%d keys", len(entries))
	}
	for _, entry := range entries {
		_, help, _ := strings.Cut(entry, "`: ")
		help, _, _ = strings.Cut(help, "\n\n")
		help = strings.Join(strings.Fields(help), " ")
		if help = strings.TrimSuffix(help, " *reload*"); !strings.HasSuffix(help, ".") {
			t.Errorf("not a sentence: %q", entry)
		}
	}
}

// The file that config init writes yields the defaults, both as written and with every key
// uncommented.
func TestInitWritesTheDefaults(t *testing.T) {
	var b strings.Builder
	if err := setting.Template(&b, new(Config)); err != nil {
		t.Fatal(err)
	}
	commented := regexp.MustCompile(`(?m)^#([a-z_0-9]+ = )`)
	if n := len(commented.FindAllString(b.String(), -1)); n < 100 {
		t.Errorf("%d keys", n)
	}
	want, err := Load(setting.Source{})
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"as it is":    b.String(),
		"uncommented": commented.ReplaceAllString(b.String(), "$1"),
	} {
		file := filepath.Join(t.TempDir(), "weir.toml")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := Load(setting.Source{File: file})
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if changed, restart := setting.Update(&want, &got); len(changed)+len(restart) != 0 {
			t.Errorf("%s: other than the defaults: %v %v", name, changed, restart)
		}
	}
}

func values(src setting.Source) ([]setting.Value, error) {
	l := setting.Load(new(Config), src)
	return l.Values(), l.Err()
}

// A secret entered in place of a file or variable name appears in neither errors nor values.
func TestMisplacedSecretsAreNotShown(t *testing.T) {
	file := filepath.Join(t.TempDir(), "weir.toml")
	for _, key := range []string{
		"token_env = \"s3cret\"", "password_file = \"s3cret\"", "token = \"s3cret\"", "headers = \"s3cret\"",
		"url = [\"s3cret\"]", "header_env = { A = \"s3cret\" }",
	} {
		text := "[sink]\ntype = \"http\"\n[sink.http]\n" + key + "\n"
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		all, err := values(setting.Source{File: file})
		if err == nil || strings.Contains(err.Error(), "s3cret") || strings.Contains(fmt.Sprint(all), "s3cret") {
			t.Errorf("%s: %v\n%v", key, err, all)
		}
	}
}

func TestValuesShowOriginsButNoSecrets(t *testing.T) {
	file := filepath.Join(t.TempDir(), "weir.toml")
	text := "[sink]\ntype = \"http\"\n[sink.http]\nurl = \"https://u:p4ss@h/x?token=t0ken&a=b\"\n[sink.http.headers]\nX-Key = \"s3cret\"\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	all, err := values(setting.Source{
		File: file, Env: []string{"WEIR_LOG_LEVEL=debug"},
		Flags: map[string]string{"wab.dir": "d"},
	})
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]setting.Value{}
	for _, s := range all {
		got[s.Key] = s
		for _, secret := range []string{"p4ss", "t0ken", "s3cret"} {
			if strings.Contains(s.Value, secret) {
				t.Errorf("%s shows a secret: %s", s.Key, s.Value)
			}
		}
	}
	for _, want := range []struct{ Key, Value, Origin string }{
		{"sink.http.url", `"https://h/x?token=(hidden)&a=(hidden)"`, file + ":4"},
		{"sink.http.headers", `{ "X-Key" = "(hidden)" }`, file + ":5"},
		{"log.level", `"debug"`, "WEIR_LOG_LEVEL"},
		{"wab.dir", `"d"`, "--data-dir"},
		{"socket.path", `"d/weir.sock"`, "default"},
		{"wab.segment_bytes", `"16MiB"`, "default"},
		{"drain.backoff_max", `"5s"`, "default"},
	} {
		if got[want.Key] != setting.Value(want) {
			t.Errorf("got %+v, want %+v", got[want.Key], want)
		}
	}
}

// Secrets in an address are hidden even when they make the configuration invalid.
func TestAddressesAreShownWithoutSecrets(t *testing.T) {
	all, err := values(setting.Source{Env: []string{
		"WEIR_SINK=nats",
		"WEIR_SINK_NATS_URL=nats://u:p4ss@a:4222, tls://t0ken@b", "WEIR_SINK_NATS_SUBJECT=s",
	}})
	if err == nil || strings.Contains(err.Error(), "p4ss") || strings.Contains(err.Error(), "t0ken") {
		t.Errorf("error %v", err)
	}
	for _, s := range all {
		if s.Key == "sink.nats.url" && s.Value != `"nats://a:4222,tls://b"` {
			t.Errorf("shown as %s", s.Value)
		}
	}
}

// A password mistakenly put in a broker address is hidden.
func TestBrokersAreShownWithoutSecrets(t *testing.T) {
	for brokers, want := range map[string]string{
		"a:9092,u:p4ss@b:9092": "(hidden)",
		"a:9092, b:9092":       "a:9092, b:9092",
	} {
		all, err := values(setting.Source{Env: []string{
			"WEIR_SINK=kafka", "WEIR_SINK_KAFKA_BROKERS=" + brokers,
			"WEIR_SINK_KAFKA_TOPIC=s",
		}})
		if (err != nil) != (want == "(hidden)") || err != nil && strings.Contains(err.Error(), "p4ss") {
			t.Errorf("error %v", err)
		}
		for _, s := range all {
			if s.Key == "sink.kafka.brokers" && s.Value != `"`+want+`"` {
				t.Errorf("shown as %s", s.Value)
			}
		}
	}
}

// A file, a variable, a credential and a command all yield the same keys. A command that fails or
// prints no key causes an error, which does not include its output.
func TestEncryptionKeySources(t *testing.T) {
	key := strings.Repeat("0123456789abcdef", 4)
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "key"), []byte(key+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("CREDENTIALS_DIRECTORY", dir)
	t.Setenv("KEY_OF_THE_LOG", key)
	for name, tc := range map[string]struct {
		wab   WAB
		fails string
	}{
		"file":                  {WAB{Key: secret.Text{File: filepath.Join(dir, "key")}}, ""},
		"variable":              {WAB{Key: secret.Text{Env: "KEY_OF_THE_LOG"}}, ""},
		"credential":            {WAB{Key: secret.Text{File: "credential:key"}}, ""},
		"program":               {WAB{KeyCommand: []string{"cat", filepath.Join(dir, "key")}}, ""},
		"program that fails":    {WAB{KeyCommand: []string{"sh", "-c", "echo " + key + "; exit 3"}}, "exit status 3"},
		"program without a key": {WAB{KeyCommand: []string{"true"}}, "it printed no key"},
		"no such program":       {WAB{KeyCommand: []string{"no-such-program"}}, "not found"},
		"no key":                {WAB{KeyCommand: []string{"echo", key[1:]}}, "key 1 is not 64 hex digits"},
	} {
		t.Run(name, func(t *testing.T) {
			codec, err := tc.wab.Codec()
			if tc.fails != "" {
				if err == nil || !strings.Contains(err.Error(), tc.fails) || strings.Contains(err.Error(), key[1:]) {
					t.Errorf("error %v, want one with %q and without the key", err, tc.fails)
				}
				return
			}
			if err != nil || !codec.Packs() {
				t.Fatalf("nothing is encrypted: %v", err)
			}
			if text, err := tc.wab.keyText(); err != nil || strings.TrimSpace(text) != key {
				t.Errorf("another key, %v", err)
			}
		})
	}
}
