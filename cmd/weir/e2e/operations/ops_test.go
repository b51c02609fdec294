package operations

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"unicode/utf8"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testtier"
)

// adminClient returns a client for the admin socket in dir.
func adminClient(dir string) *http.Client {
	return launch.Admin(filepath.Join(dir, "admin.sock")).Client()
}

// countingEndpoint counts the requests it accepts. While status is set, it responds with that
// instead.
type countingEndpoint struct {
	*httptest.Server
	got    atomic.Int64
	status atomic.Int64
}

func newCountingEndpoint(t *testing.T) *countingEndpoint {
	c := &countingEndpoint{}
	c.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		if s := c.status.Load(); s != 0 {
			w.WriteHeader(int(s))
			return
		}
		c.got.Add(1)
	}))
	t.Cleanup(c.Close)
	return c
}

// A reload switches delivery to another endpoint without losing or skipping a record, reports keys
// that need a restart, and changes nothing if the file is invalid. SIGHUP does the same.
func TestReload(t *testing.T) {
	old, next := newCountingEndpoint(t), newCountingEndpoint(t)
	old.status.Store(http.StatusUnauthorized)
	base := t.TempDir()
	dir, file := filepath.Join(base, "data"), filepath.Join(base, "weir.toml")
	text := func(url, level, more string) string {
		return fmt.Sprintf("[sink]\ntype = \"http\"\n[sink.http]\nurl = %q\n[log]\nlevel = %q\n%s", url, level, more)
	}
	weirtest.WriteFile(t, file, text(old.URL, "info", ""))
	p := weirtest.Start(t, dir, "--config", file)
	weirtest.PushText(t, dir, "one")
	st := weirtest.Await(t, dir, func(s weirtest.ShownStatus) bool { return s.Shards[0].Drain.State == "held" })
	if !st.Ready || len(st.Warnings) != 1 || !strings.Contains(st.Warnings[0], "weir reload") ||
		!strings.Contains(st.Warnings[0], "401") {
		t.Errorf("held: ready %v, warnings %q: want one that says 401 and what to do", st.Ready, st.Warnings)
	}

	weirtest.WriteFile(t, file, text(next.URL, "loud", "[drain]\nlingr = 1\n"))
	out, err := weirtest.Run(t, dir, "reload")
	if err == nil || !strings.Contains(out, file+":6: log.level") ||
		!strings.Contains(out, file+":8: drain.lingr") || !strings.Contains(out, "nothing was changed") {
		t.Errorf("reload of a faulty file: %v\n%s", err, out)
	}
	weirtest.WriteFile(t, file, text(next.URL, "debug", "[wab]\nshards = 2\n"))
	out, err = weirtest.Run(t, dir, "reload")
	if want := "changed: sink.http.url, log.level\nchanged in the configuration, needs a restart: " +
		"wab.shards\n"; err == nil || !strings.HasPrefix(out, want) {
		t.Errorf("reload: %v, %q, want %q", err, out, want)
	}
	weirtest.PushText(t, dir, "two")
	weirtest.Await(t, dir, func(s weirtest.ShownStatus) bool { return s.Backlog == 0 && s.Shards[0].Drain.Delivered == 2 })
	if next.got.Load() != 2 || old.got.Load() != 0 {
		t.Errorf("the new endpoint got %d records, the old one %d, want 2 and 0", next.got.Load(), old.got.Load())
	}
	if !strings.Contains(p.Log.String(), `msg="delivery recovered" shard=0`) {
		t.Errorf("the log does not report the recovery:\n%s", p.Log)
	}
	if !strings.Contains(p.Log.String(), "level=DEBUG") {
		t.Errorf("the log level did not change:\n%s", p.Log)
	}

	third := newCountingEndpoint(t)
	weirtest.WriteFile(t, file, text(third.URL, "info", ""))
	p.Signal(syscall.SIGHUP)
	for n := 2; third.got.Load() == 0; n++ { // until the signal is handled, records go to the second endpoint
		weirtest.PushText(t, dir, "three")
		weirtest.Await(t, dir, func(s weirtest.ShownStatus) bool { return s.Backlog == 0 })
	}
	if st := weirtest.StatusOf(t, dir); st.Shards[0].Drain.Delivered != uint64(next.got.Load()+third.got.Load()) {
		t.Errorf("%d records counted as delivered, the endpoints got %d and %d", st.Shards[0].Drain.Delivered,
			next.got.Load(), third.got.Load())
	}
	if code := p.Stop(); code != 0 {
		t.Errorf("exit status %d\n%s", code, p.Log)
	}
}

func TestAReloadWithoutChangesRetriesAtOnce(t *testing.T) {
	var repaired atomic.Bool
	end := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if !repaired.Load() {
			w.WriteHeader(http.StatusUnauthorized)
		}
	}))
	defer end.Close()
	base := t.TempDir()
	dir, file := filepath.Join(base, "data"), filepath.Join(base, "weir.toml")
	weirtest.WriteFile(t, file, "[drain]\nhold_interval = \"24h\"\nnever_overtake = true\nrequest_rate_limit = 99.5\n")
	weirtest.Start(t, dir, "--config", file, "--sink", "http", "--sink-url", end.URL)
	weirtest.PushText(t, dir, "held")
	weirtest.Await(t, dir, func(s weirtest.ShownStatus) bool { return s.Shards[0].Drain.State == "held" })
	repaired.Store(true)
	if out, err := weirtest.Run(t, dir, "reload"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	weirtest.Await(t, dir, func(s weirtest.ShownStatus) bool { return s.Backlog == 0 })
}

func TestReloadKeepsThePause(t *testing.T) {
	end := newCountingEndpoint(t)
	base := t.TempDir()
	dir, file := filepath.Join(base, "data"), filepath.Join(base, "weir.toml")
	weirtest.WriteFile(t, file, "")
	weirtest.Start(t, dir, "--config", file, "--sink", "http", "--sink-url", end.URL)
	if out, err := weirtest.Run(t, dir, "drain", "pause"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	weirtest.WriteFile(t, file, "[drain]\nlinger = \"1ms\"\n")
	if out, err := weirtest.Run(t, dir, "reload"); err != nil || !strings.Contains(out, "changed: drain.linger") {
		t.Fatalf("%v\n%s", err, out)
	}
	weirtest.PushText(t, dir, "kept")
	if st := weirtest.StatusOf(t, dir); !st.Paused || st.Backlog != 1 || end.got.Load() != 0 {
		t.Errorf("after the reload: paused %v, backlog %d, delivered %d", st.Paused, st.Backlog, end.got.Load())
	}
	if out, err := weirtest.Run(t, dir, "drain", "resume"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	weirtest.Await(t, dir, func(s weirtest.ShownStatus) bool { return s.Backlog == 0 })
}

// Commands that change state are available only on the private admin socket. Read-only routes are
// also served over TCP, but not to other websites.
func TestOnlyTheSocketChangesAnything(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	t.Setenv("WEIR_ADMIN_HOSTS", "weir.internal")
	_, addr := weirtest.StartWithPage(t, dir)
	local := adminClient(dir)
	for _, path := range []string{
		"drain/pause", "drain/resume", "segment/seal", "reload", "deadletter/requeue",
		"deadletter/drop",
	} {
		for _, open := range []bool{true, false} {
			client, url := local, "http://weir/api/v1/"+path
			if open {
				client, url = http.DefaultClient, "http://"+addr+"/api/v1/"+path
			}
			resp, err := client.Post(url, "application/json", strings.NewReader("{}"))
			if err != nil {
				t.Fatal(err)
			}
			resp.Body.Close()
			if got, want := resp.StatusCode == http.StatusOK, !open; got != want {
				t.Errorf("POST %s, over TCP %v: %s", path, open, resp.Status)
			}
		}
	}
	for path, host := range map[string]string{
		"/": "", "/healthz": "", "/readyz": "localhost", "/api/v1/status": "",
		"/api/v1/deadletters": "", "/metrics": "[::1]:99", "/debug/pprof/": "none", "/ ": "evil.example",
		"/api/v1/status ": "weir.internal:9185", "/metrics ": "weir:9185",
	} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+addr+strings.TrimSpace(path),
			nil)
		if err != nil {
			t.Fatal(err)
		}
		want := http.StatusOK
		switch host {
		case "none":
			want = http.StatusNotFound
		case "evil.example":
			want = http.StatusMisdirectedRequest
			fallthrough
		case "localhost", "[::1]:99", "weir.internal:9185", "weir:9185":
			req.Host = host
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != want {
			t.Errorf("GET %s as %q: %s, want %d", path, req.Host, resp.Status, want)
		}
	}
	info, err := os.Lstat(filepath.Join(dir, "admin.sock"))
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("admin socket: %v, %v", info.Mode(), err)
	}
}

// segment seal seals the active segment, and the segment map reflects it.
func TestSealAndMap(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	weirtest.Start(t, dir)
	if out, err := weirtest.Run(t, dir, "drain", "pause"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	weirtest.PushText(t, dir, "x")
	if out, err := weirtest.Run(t, dir, "segment", "seal"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	st := weirtest.Await(t, dir, func(s weirtest.ShownStatus) bool { return s.Shards[0].Segments[0].State == "sealed" })
	if n := len(st.Shards[0].Segments); n != 2 || st.Shards[0].Segments[1].State != "active" {
		t.Errorf("segments %+v", st.Shards[0].Segments)
	}
}

// weir status answers an operator's first questions on one screen.
func TestStatusScreen(t *testing.T) {
	end := newCountingEndpoint(t)
	end.status.Store(http.StatusBadRequest)
	dir := filepath.Join(t.TempDir(), "data")
	weirtest.Start(t, dir, "--sink", "http", "--sink-url", end.URL+"?token=s3cret")
	weirtest.PushText(t, dir, "refused")
	weirtest.Await(t, dir, func(s weirtest.ShownStatus) bool { return s.Dead.Records == 1 })
	out, err := weirtest.Run(t, dir, "status")
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, part := range []string{
		"Records are being accepted", "1 record is parked", "weir deadletter", "backlog       0 records",
		"dead letters  0 dead, 1 parked", "parked: still retried", "quarantine    0 reports",
		"file system", "SHARD", "FSYNC P50", "1 record acked",
	} {
		if !strings.Contains(out, part) {
			t.Errorf("the screen does not say %q:\n%s", part, out)
		}
	}
	if strings.Contains(out, "s3cret") {
		t.Errorf("the screen shows a secret:\n%s", out)
	}
	if n := strings.Count(out, "\n"); n > 24 {
		t.Errorf("%d lines do not fit one screen", n)
	}
	for line := range strings.Lines(out) {
		if n := utf8.RuneCountInString(strings.TrimSuffix(line, "\n")); n > 80 && !strings.Contains(line, dir) {
			t.Errorf("a line has %d columns, want 80 at most: %s", n, line)
		}
	}
	var st weirtest.ShownStatus
	if out, err = weirtest.Run(t, dir, "status", "--json"); err != nil || json.Unmarshal([]byte(out), &st) != nil ||
		st.Dead.Records != 1 {
		t.Errorf("status --json: %v\n%s", err, out)
	}
	watch := launchtest.Start(t, exec.Command(weirtest.Binary(t), "status", "--watch", "--interval", "1ms",
		"--admin-socket",
		filepath.Join(dir, "admin.sock")))
	watch.AwaitText(watch.Out, func(s string) bool { return strings.Count(s, "Records are being accepted") >= 3 })
	watch.Signal(os.Interrupt)
	if code := watch.AwaitExit(); code != 0 {
		t.Errorf("--watch ended with status %d", code)
	}
}

// The service manager receives READY, WATCHDOG and STOPPING, in that order.
func TestServiceManagerIsNotified(t *testing.T) {
	base := t.TempDir()
	path := filepath.Join(base, "notify")
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	t.Setenv("NOTIFY_SOCKET", path)
	t.Setenv("WATCHDOG_USEC", "30000")
	p := weirtest.Start(t, filepath.Join(base, "data"))
	var received []string
	receive := func(until string) {
		buf := make([]byte, 100)
		for {
			n, err := conn.Read(buf)
			if err != nil {
				t.Fatal(err)
			}
			if text := string(buf[:n]); !slices.Contains(received, text) {
				received = append(received, text)
				if text == until {
					return
				}
			}
		}
	}
	receive("READY=1")
	receive("WATCHDOG=1")
	p.Signal(syscall.SIGTERM)
	receive("STOPPING=1")
	<-p.Exited()
	if want := []string{"READY=1", "WATCHDOG=1", "STOPPING=1"}; !slices.Equal(received, want) {
		t.Errorf("received %q, want %q", received, want)
	}
}

// config init writes a file that passes config check, and never overwrites one. config show reports
// the origin of each value.
func TestConfigCommands(t *testing.T) {
	base := t.TempDir()
	file := filepath.Join(base, "weir.toml")
	if out, err := weirtest.Run(t, base, "config", "init", file); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if out, err := weirtest.Run(t, base, "config", "check", "--config", file); err != nil ||
		out != "configuration: "+file+"\nthe configuration is valid\n" {
		t.Errorf("check: %v\n%s", err, out)
	}
	if out, err := weirtest.Run(t, base, "config", "init", file); err == nil ||
		!strings.Contains(out, "exists and was not changed") {
		t.Errorf("init over a file: %v\n%s", err, out)
	}
	out, err := weirtest.Run(t, base, "config", "show", "--config", file, "--log-level", "warn")
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	fields := map[string][]string{}
	for line := range strings.Lines(out) {
		f := strings.Fields(line)
		fields[f[0]] = f[1:]
	}
	if got := fields["log.level"]; !slices.Equal(got, []string{`"warn"`, "--log-level"}) {
		t.Errorf("log.level: %q", got)
	}
	if got := fields["wab.dir"]; !slices.Equal(got, []string{fmt.Sprintf("%q", base), "WEIR_DATA_DIR"}) {
		t.Errorf("wab.dir: %q", got)
	}
	if entries, err := os.ReadDir(base); err != nil || len(entries) != 1 {
		t.Errorf("the commands left %v, %v", entries, err)
	}
}

// While the log is full, /readyz, weir status and weir push report it and say what to do. When the
// endpoint is back, weir recovers on its own.
func TestFullLogIsReported(t *testing.T) {
	testtier.Smoke(t)
	end := newCountingEndpoint(t)
	end.status.Store(http.StatusServiceUnavailable)
	t.Setenv("WEIR_WAB_MAX_BYTES", "1MiB")
	t.Setenv("WEIR_WAB_SEGMENT_BYTES", "128KiB")
	t.Setenv("WEIR_DRAIN_BACKOFF_MAX", "200ms")
	dir := filepath.Join(t.TempDir(), "data")
	p, addr := weirtest.StartWithPage(t, dir, "--sink", "http", "--sink-url", end.URL)
	push := func() (string, error) {
		cmd := exec.CommandContext(t.Context(), weirtest.Binary(t), "push", "--socket", filepath.Join(dir, "weir.sock"))
		cmd.Stdin = strings.NewReader(strings.Repeat(strings.Repeat("x", 1000)+"\n", 2000))
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	if out, err := push(); err == nil || !strings.Contains(out, "the disk is failing: see weir status") {
		t.Errorf("push into a full log: %v\n%s", err, out)
	}
	ready := func() (int, string) {
		resp, err := http.Get("http://" + addr + "/readyz")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return resp.StatusCode, string(text)
	}
	if code, text := ready(); code != http.StatusServiceUnavailable || !strings.Contains(text, "wab.max_bytes") ||
		!strings.Contains(text, "new records in the last 10s") {
		t.Errorf("/readyz of a full log: %d\n%s", code, text)
	}
	if out, err := weirtest.Run(t, dir, "status"); err != nil || !strings.Contains(out, "The log is full.") {
		t.Errorf("status of a full log: %v\n%s", err, out)
	}
	if line := p.AwaitLine(p.Log, "refusing new records"); !strings.Contains(line, "wab.max_bytes") {
		t.Errorf("the log does not name the limit: %s", line)
	}
	end.status.Store(0)
	weirtest.Await(t, dir, func(s weirtest.ShownStatus) bool { return s.Backlog == 0 && s.Ready })
	p.AwaitLine(p.Log, "accepting records again")
	if code, text := ready(); code != http.StatusOK {
		t.Errorf("/readyz after the recovery: %d\n%s", code, text)
	}
	weirtest.PushText(t, dir, "goes on")
}

// Without the daemon's configuration, a command does not know its keys, and must say so.
func TestCommandsAskForTheConfiguration(t *testing.T) {
	top := t.TempDir()
	key := filepath.Join(top, "weir.key")
	if err := os.WriteFile(key, []byte(strings.Repeat("ab", 32)), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		config   string
		commands []string
	}{
		"key": {fmt.Sprintf("[wab]\nkey_file = %q\n", key), []string{"key list", "segment dump", "segment verify"}},
	} {
		dir, config := filepath.Join(top, name), filepath.Join(top, name+".toml")
		if err := os.WriteFile(config, []byte(c.config), 0o600); err != nil {
			t.Fatal(err)
		}
		weirtest.Start(t, dir, "--config", config)
		weirtest.PushText(t, dir, "a record")
		for _, command := range c.commands {
			args := strings.Fields(command)
			if out, err := weirtest.Run(t, dir, args...); err == nil || !strings.Contains(out, "pass it with --config") {
				t.Errorf("%s, %s: %v\n%s", name, command, err, out)
			}
			if out, err := weirtest.Run(t, dir, append(args, "--config", config)...); err != nil {
				t.Errorf("%s, %s with the configuration: %v\n%s", name, command, err, out)
			}
		}
	}
}
