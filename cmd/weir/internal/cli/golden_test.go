package cli

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/cmd/weir/internal/daemon"
	"github.com/weir-agent/weir/internal/launch/launchtest"
	"github.com/weir-agent/weir/internal/setting"
)

// goldens holds data directories that releases wrote. Its README.md describes them.
const goldens = "../../../../internal/released/testdata"

// golden is a want.json: what the release itself read from the directory.
type golden struct {
	Letters    []map[string]any
	Quarantine []struct {
		Report  map[string]any
		Salvage []byte
	}
	Head       string
	Deliveries []delivery
}

// delivery is a request that reaches the endpoint. Body is base64.
type delivery struct{ Request, Key, Tag, Body string }

func TestGoldenDirectoriesOpenWhole(t *testing.T) {
	for _, name := range []string{
		"d0e41e2-plain", "5388857-plain", "5388857-encrypted", "5388857-routed", "b6950c2-routed", "a26f149-named",
		"7193776-wide",
	} {
		t.Run(name, func(t *testing.T) {
			end := newGoldenEndpoint(t)
			want := enterGolden(t, name, end.Listener.Addr().(*net.TCPAddr).Port)

			output(t, "segment", "verify")
			if want.Head != "" {
				output(t, "segment", "verify", "--chain", "--head", want.Head)
			}
			wantFields(t, output(t, "deadletter", "export"), want.Letters...)
			for _, q := range want.Quarantine {
				wantFields(t, output(t, "quarantine", "list", "--json"), q.Report)
				if got := output(t, "quarantine", "salvage", q.Report["name"].(string)); got != string(q.Salvage) {
					t.Errorf("salvaged %s, want %s", got, q.Salvage)
				}
			}

			owed := map[delivery]bool{}
			for _, d := range want.Deliveries {
				owed[d] = true
			}
			output(t, "deadletter", "requeue", "--all")
			stop := startDaemon(t)
			launchtest.Until(t, "the deliveries", func() bool { return len(end.deliveries()) >= len(owed) })
			output(t, "drain", "wait")
			stop()
			if got := end.deliveries(); len(owed) == 0 || !maps.Equal(got, owed) {
				t.Errorf("delivered %v\nwant      %v", got, owed)
			}
			if want.Head != "" { // the chain was continued, not replaced
				output(t, "segment", "verify", "--chain", "--head", want.Head)
			}
		})
	}
}

// enterGolden makes a copy of a golden directory the working directory, and fills in its
// placeholders.
func enterGolden(t *testing.T, name string, endpoint int) (want golden) {
	t.Helper()
	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS(filepath.Join(goldens, name))))
	t.Chdir(dir)
	t.Setenv("WEIR_CONFIG", "weir.toml")
	t.Setenv("KEY", strings.Repeat("00112233445566778899aabbccddeeff", 2))
	var followed syscall.Stat_t
	files := []string{"weir.toml"}
	if syscall.Stat("app.log", &followed) == nil {
		files = append(files, "data/source-file.json")
	}
	fill := strings.NewReplacer("@ENDPOINT@", fmt.Sprint(endpoint), "@PORT@", "0", "@DIR@", dir,
		"@DEVICE@", fmt.Sprint(followed.Dev), "@INODE@", fmt.Sprint(followed.Ino))
	for _, file := range files {
		text, err := os.ReadFile(file)
		must(t, err)
		must(t, os.WriteFile(file, []byte(fill.Replace(string(text))), 0o600))
	}
	text, err := os.ReadFile("want.json")
	must(t, err)
	must(t, json.Unmarshal(text, &want))
	return want
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wantFields checks that each line of JSON has the fields of the object in the same position.
func wantFields(t *testing.T, lines string, want ...map[string]any) {
	t.Helper()
	if n := strings.Count(lines, "\n"); n != len(want) {
		t.Fatalf("got %d lines, want %d:\n%s", n, len(want), lines)
	}
	dec := json.NewDecoder(strings.NewReader(lines))
	for i, fields := range want {
		var got map[string]any
		must(t, dec.Decode(&got))
		for name, value := range fields {
			if got[name] != value {
				t.Errorf("line %d: %s is %v, want %v", i+1, name, got[name], value)
			}
		}
	}
}

// startDaemon runs the daemon of ./weir.toml in this process.
func startDaemon(t *testing.T) (stop func()) {
	t.Helper()
	cfg, err := config.Load(setting.Source{File: "weir.toml"})
	must(t, err)
	d, err := daemon.New(daemon.Options{
		Config: cfg, Log: slog.New(slog.NewTextHandler(t.Output(), nil)), Level: new(slog.LevelVar),
	})
	must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- d.Run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(stop)
	return stop
}

// goldenEndpoint accepts every request.
type goldenEndpoint struct {
	*httptest.Server
	mu  sync.Mutex
	got map[delivery]bool
}

func newGoldenEndpoint(t *testing.T) *goldenEndpoint {
	e := &goldenEndpoint{got: map[delivery]bool{}}
	e.Server = httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			t.Error(err)
		}
		d := delivery{
			Request: r.Method + " " + r.RequestURI, Key: r.Header.Get("Idempotency-Key"), Tag: r.Header.Get("X-Tag"),
			Body: base64.StdEncoding.EncodeToString(body),
		}
		if bytes.HasPrefix(body, []byte("unread")) { // a line of app.log that had no id yet
			d.Key = ""
		}
		e.mu.Lock()
		defer e.mu.Unlock()
		e.got[d] = true
	}))
	t.Cleanup(e.Close)
	return e
}

func (e *goldenEndpoint) deliveries() map[delivery]bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return maps.Clone(e.got)
}
