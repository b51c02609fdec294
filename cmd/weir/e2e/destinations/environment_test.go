//go:build servers

package destinations

import (
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/mysqltest"
	"github.com/weir-agent/weir/internal/test/natstest"
	"github.com/weir-agent/weir/internal/test/pgtest"
	"github.com/weir-agent/weir/internal/test/testaddr"
)

// Both passwords contain passwordMark, which is the same in every encoding of a URL.
const (
	passwordMark  = "ZQZQ"
	hardPassword  = passwordMark + "@:/?#&=%+ ,;é"
	wrongPassword = passwordMark + "/wrong"
)

// loginServers start a server whose user app has hardPassword. They return its URL, with PASSWORD in it, and a
// function that returns what it has stored.
var loginServers = map[string]func(t *testing.T) (address string, stored func() string){
	"postgres": func(t *testing.T) (string, func() string) {
		s := pgtest.Start(t, "")
		s.Exec("CREATE USER app SUPERUSER PASSWORD '"+hardPassword+"'",
			"CREATE TABLE weir_records (n bigserial, record_id text PRIMARY KEY, payload bytea NOT NULL)")
		return s.URL("app:PASSWORD") + "?schema=public&pool=5&timeout=5000&uselibpqcompat=true",
			func() string { return pairLines(s.Stored()) }
	},
	"mysql": func(t *testing.T) (string, func() string) {
		s := mysqltest.Start(t)
		s.Exec("CREATE USER app IDENTIFIED BY '"+hardPassword+"'", "GRANT ALL ON weir.* TO app",
			"CREATE TABLE weir_records (record_id varchar(71) PRIMARY KEY, payload longblob NOT NULL)")
		return s.URL("app:PASSWORD") + "?reconnect=true", func() string { return pairLines(s.Stored()) }
	},
	"nats": func(t *testing.T) (string, func() string) {
		s := natstest.Start(t, fmt.Sprintf("authorization { user: app, password: %q }", hardPassword))
		js := natstest.Connect(t, s.URL(), nats.UserInfo("app", hardPassword))
		natstest.AddStream(t, js, jetstream.StreamConfig{Name: "S", Subjects: []string{"orders"}})
		return "nats://app:PASSWORD@" + s.Address + "/orders", func() string { return pairLines(natstest.Stored(t, js, "S")) }
	},
	"http": func(t *testing.T) (string, func() string) {
		var last atomic.Value
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if user, password, _ := r.BasicAuth(); user != "app" || password != hardPassword {
				http.Error(w, "refused "+password+" in "+r.Header.Get("Authorization"), http.StatusUnauthorized)
				return
			}
			body, _ := io.ReadAll(r.Body)
			last.Store(string(body))
		}))
		t.Cleanup(s.Close)
		return strings.Replace(s.URL, "://", "://app:PASSWORD@", 1), func() string { return fmt.Sprint(last.Load()) }
	},
}

func withPassword(address, password string) string {
	return strings.Replace(address, "PASSWORD", strings.ReplaceAll(url.QueryEscape(password), "+", "%20"), 1)
}

// loginSite is a daemon that has only an environment.
type loginSite struct {
	*launchtest.Weir
	t    *testing.T
	page string
}

func startLoginSite(t *testing.T, env ...string) loginSite {
	s := loginSite{launchtest.NewWeir(t, filepath.Join(t.TempDir(), "data"), env...), t, testaddr.Reserve(t)}
	s.Env = append(s.Env, "WEIR_LOG_LEVEL=debug", "WEIR_DRAIN_HOLD_INTERVAL=1s")
	s.Args = []string{"--admin", s.page}
	s.Start()
	return s
}

// run returns the output of a command, which must not have a password.
func (s loginSite) run(input, line string) (string, error) {
	s.t.Helper()
	cmd := s.Command(strings.Fields(line)...)
	cmd.Stdin = strings.NewReader(input)
	out, err := cmd.CombinedOutput()
	s.wantNoPassword(line, string(out))
	return string(out), err
}

func (s loginSite) must(input, line string) {
	s.t.Helper()
	if out, err := s.run(input, line); err != nil {
		s.t.Fatalf("%s: %v\n%s\n%s", line, err, out, s.Log)
	}
}

func (s loginSite) wantNoPassword(where, text string) {
	s.t.Helper()
	inHeader := base64.StdEncoding.EncodeToString([]byte("app:" + passwordMark))[:8]
	if strings.Contains(text, passwordMark) || strings.Contains(text, inHeader) {
		s.t.Errorf("%s shows the password:\n%s", where, text)
	}
}

// inspect reads everything that describes the daemon.
func (s loginSite) inspect() {
	s.t.Helper()
	for _, line := range []string{
		"config show", "config show --json", "config check --strict", "status", "status --json", "reload", "run --help",
		"deadletter list", "replay --since 1h --dry-run",
	} {
		_, _ = s.run("", line) // some fail while the login does
	}
	for _, path := range []string{"/", "/api/v1/status", "/metrics", "/readyz"} {
		response, err := http.Get("http://" + s.page + path)
		if err != nil {
			s.t.Fatal(err)
		}
		body, _ := io.ReadAll(response.Body)
		response.Body.Close()
		s.wantNoPassword(path, string(body))
	}
	s.wantNoPassword("the log output", s.Log.String())
}

func TestAPlatformsURLDeliversAndItsPasswordIsNeverShown(t *testing.T) {
	for name, start := range loginServers {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			address, stored := start(t)
			wantStored := func(s loginSite, text string) {
				t.Helper()
				s.must("", "drain wait --timeout 2m")
				if !strings.Contains(stored(), text) {
					t.Errorf("the server has %q, want %q", stored(), text)
				}
			}

			s := startLoginSite(t, "WEIR_SINK_URL="+withPassword(address, hardPassword))
			s.must("", "config check --strict")
			s.must("from-a-variable", "push")
			wantStored(s, "from-a-variable")
			s.inspect()

			file := filepath.Join(t.TempDir(), "url")
			weirtest.WriteFile(t, file, withPassword(address, wrongPassword))
			s = startLoginSite(t, "WEIR_SINK_URL_FILE="+file)
			s.must("after-a-rotation", "push")
			if out, err := s.run("", "sink try"); err == nil || !strings.Contains(out, "hold") {
				t.Errorf("with a wrong password: %v\n%s", err, out)
			}
			s.AwaitText(s.Log, func(text string) bool { return strings.Contains(text, "delivery is failing") })
			s.inspect()
			weirtest.WriteFile(t, file, withPassword(address, hardPassword))
			wantStored(s, "after-a-rotation")
		})
	}
}
