package brokerd

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/weir-agent/weir/internal/test/launchtest"
)

// logged passes on the values of one attribute in the log.
type logged struct {
	slog.Handler
	key    string
	values chan string
}

func (logged) Enabled(context.Context, slog.Level) bool { return true }

func (l logged) Handle(_ context.Context, r slog.Record) error {
	r.Attrs(func(a slog.Attr) bool {
		if a.Key == l.key {
			l.values <- a.Value.String()
		}
		return true
	})
	return nil
}

// serve starts a broker on dir and returns once it is ready. values yields the log's attribute key.
func serve(t *testing.T, dir, key string) (values chan string, stop func()) {
	t.Helper()
	c, err := load(t, fmt.Sprintf("[broker]\ndata_dir = %q\nlisten = [\"127.0.0.1:0\"]\n[admin]\n"+
		"listen = \"127.0.0.1:0\"\n[trust]\nanybody = true\n[[queue]]\npath = \"/q\"\n", dir))
	if err != nil {
		t.Fatal(err)
	}
	log := logged{slog.DiscardHandler, key, make(chan string, 100)}
	ctx, cancel := context.WithCancel(t.Context())
	r, w := io.Pipe()
	ended := make(chan error, 1)
	go func() {
		err := Run(ctx, *c, w, slog.New(log))
		w.CloseWithError(err)
		ended <- err
	}()
	for lines, i := bufio.NewReader(r), 0; i < 2; i++ { // the QUIC address and the socket's
		if _, err := lines.ReadString('\n'); err != nil {
			t.Fatal(err)
		}
	}
	return log.values, func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
}

func TestMonitorsMayUseAnyHostName(t *testing.T) {
	admin, stop := serve(t, filepath.Join(t.TempDir(), "d"), "admin")
	defer stop()
	defer http.DefaultClient.CloseIdleConnections()
	address := <-admin
	for path, want := range map[string]int{
		"/metrics": 200, "/healthz": 200, "/readyz": 200, "/": 421, "/api/v1/queues": 421,
	} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+address+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Host = "node-1.example"
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != want {
			t.Errorf("%s: %s, want %d", path, resp.Status, want)
		}
	}
}

func TestRestartAfterTheKubeletsChangeOfModes(t *testing.T) {
	volume := t.TempDir()
	for range 2 {
		_, stop := serve(t, filepath.Join(volume, "d"), "no such attribute")
		stop()
		launchtest.ApplyFSGroup(t, volume, -1)
	}
}

func TestOwnDataDirectoryIsTightened(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "d")
	_, stop := serve(t, dir, "path")
	stop()
	paths := []string{dir, dir + "/identity", dir + "/queues", dir + "/queues/" + (&Queue{Path: "/q"}).dirName()}
	for _, path := range paths {
		if err := os.Chmod(path, 0o777); err != nil {
			t.Fatal(err)
		}
	}
	changed, stop := serve(t, dir, "path")
	stop()
	close(changed)
	for _, path := range paths {
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o755 {
			t.Errorf("%s: %v, %v, want mode 0755", path, info.Mode(), err)
		}
		if got := <-changed; got != path {
			t.Errorf("the log names %q, want %s", got, path)
		}
	}
}

func TestAnEmptyQueueTakesLittleSpace(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "d")
	_, stop := serve(t, dir, "no such attribute")
	defer stop()
	var segments []string
	launchtest.Until(t, "the active and the prepared segment", func() bool {
		segments, _ = filepath.Glob(filepath.Join(dir, "queues", "*", "*", "*.wab"))
		return len(segments) == 2
	})
	for _, name := range segments {
		if content, err := os.ReadFile(name); err != nil || len(content) > 400<<10 {
			t.Errorf("%s has %d bytes: %v", name, len(content), err)
		}
	}
}
