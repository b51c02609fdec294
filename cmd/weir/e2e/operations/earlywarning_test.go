//go:build linux

package operations

import (
	"os"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// No record is sent, so only the watch can notice the files.
func TestAnInvalidSecretIsReportedBeforeItIsNeeded(t *testing.T) {
	const toHTTP = "[sink]\ntype = 'http'\n[sink.http]\nurl = 'https://ADDRESS/'\n"
	signing := "whsec_" + strings.Repeat("A", 43) + "="
	_, certFile, keyFile := sinktest.NewAuthority(t, "ca").Files(t, "weir")
	cert, err := os.ReadFile(certFile)
	if err != nil {
		t.Fatal(err)
	}
	for key, c := range map[string]struct{ settings, valid, invalid string }{
		"sink.http.signing_secret_file": {toHTTP + "signing_secret_file = 'FILE'", signing, signing + signing},
		"sink.http.token_file":          {toHTTP + "token_file = 'FILE'", "hush", "hush\nhush"},
		"sink.http.header_files.X-Key":  {toHTTP + "header_files = {X-Key = 'FILE'}", "hush", ""},
		"sink.http.ca_file":             {toHTTP + "ca_file = 'FILE'", string(cert), "hush"},
		"sink.postgres.password_file": {
			"[sink]\ntype = 'postgres'\n[sink.postgres]\nurl = 'postgres://u@ADDRESS/d'\npassword_file = 'FILE'",
			"hush", "",
		},
		"source.http.cert_file": {
			"[source.http]\nlisten = '127.0.0.1:0'\nformat = 'lines'\ncert_file = 'FILE'\nkey_file = '" + keyFile + "'",
			string(cert), string(cert[:200]),
		},
	} {
		t.Run(key, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, nil)
			file := s.path("secret")
			weirtest.WriteFile(t, file, c.valid)
			fill := strings.NewReplacer("FILE", file, "ADDRESS", s.endpoint.Listener.Addr().String())
			weirtest.WriteFile(t, s.path("weir.toml"), fill.Replace(c.settings))
			s.Start()
			s.run("reload", "nothing to change")

			weirtest.WriteFile(t, file, c.invalid)
			s.untilCondition("secret_invalid")
			shown := s.expect(false, "status --check=warn", key)
			s.AwaitText(s.Log, func(log string) bool { return strings.Contains(log, "condition=secret_invalid") })
			if all := shown + s.Log.String(); strings.Contains(all, "hush") || strings.Contains(all, "AAAAAAAA") {
				t.Errorf("the secret is shown:\n%s", all)
			}
			s.follow("secret_invalid", adviceCase{says: "Correct the file", do: func(*site) {
				weirtest.WriteFile(t, file, c.valid+"\n")
			}})
			s.run("reload", "applied", key)
			s.run("reload", "nothing to change")
		})
	}
}

func TestAShrunkenDeduplicationWindowIsReported(t *testing.T) {
	t.Parallel()
	s := newSite(t, map[string][]string{"default": nil})
	s.Env = append(s.Env, "WEIR_WAB_MAX_WRITERS=2")
	s.start()
	for _, name := range []string{"a", "b", "c"} {
		if out := s.run("status"); strings.Contains(out, "max_writers") {
			t.Fatalf("before any eviction:\n%s", out)
		}
		push := s.Command("push", "--name", name)
		push.Stdin = strings.NewReader("good\n")
		s.must(push.Run())
	}
	s.until("the delivery", func(st admin.Status) bool { return st.Level == admin.Good })
	s.run("status", "deduplication window", "wab.max_writers")
	s.AwaitText(s.Log, func(log string) bool { return strings.Contains(log, "wab.max_writers") })
}
