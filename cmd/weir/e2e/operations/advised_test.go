//go:build linux && servers

package operations

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
)

// advised is a daemon in a directory of its own, whose operator follows the status.
type advised struct {
	*launchtest.Process
	t   *testing.T
	dir string // has weir.toml
	env []string
}

func (d *advised) command(args ...string) *exec.Cmd {
	cmd := exec.Command(weirtest.Binary(d.t), args...)
	cmd.Dir = d.dir
	cmd.Env = slices.Concat(os.Environ(), d.env, []string{
		"WEIR_CONFIG=weir.toml", "WEIR_WAB_SEGMENT_BYTES=1MiB", "WEIR_ADMIN=127.0.0.1:0", "WEIR_DRAIN_BACKOFF_MAX=200ms",
	})
	return cmd
}

func (d *advised) run(args ...string) string {
	d.t.Helper()
	out, err := d.command(args...).CombinedOutput()
	if err != nil {
		d.t.Fatalf("weir %q: %v\n%s", args, err, out)
	}
	return string(out)
}

func (d *advised) start() {
	d.t.Helper()
	d.Process = launchtest.Start(d.t, d.command("run"))
	d.until("the start", func(admin.Status) bool { return true })
}

func (d *advised) until(what string, isWanted func(admin.Status) bool) {
	d.t.Helper()
	d.Await(what, func() bool {
		var st admin.Status
		err := launch.Admin(d.dir+"/weir-data/admin.sock").Call(d.t.Context(), http.MethodGet, "/api/v1/status", &st)
		return err == nil && isWanted(st)
	})
}

// awaitAdvice waits for a condition whose remedy contains says, and returns the rest of the remedy.
func (d *advised) awaitAdvice(name, level, says string) (rest string) {
	d.t.Helper()
	d.until(name+" with the advice: "+says, func(st admin.Status) bool {
		return slices.ContainsFunc(st.Conditions, func(c admin.Condition) bool {
			var saysIt bool
			_, rest, saysIt = strings.Cut(c.Remedy, says)
			return c.Name == name && c.Level == level && saysIt
		})
	})
	return rest
}

func (d *advised) awaitGreen() {
	d.t.Helper()
	d.until("a green status", func(st admin.Status) bool { return st.Level == admin.Good })
}

// application is an endpoint that fails for the records with the word fails, until it is repaired.
type application struct {
	*httptest.Server
	mu         sync.Mutex
	isRepaired bool
	got        strings.Builder // a line for each record, with its header X-Type
}

func newApplication(t *testing.T) *application {
	a := new(application)
	a.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		a.mu.Lock()
		defer a.mu.Unlock()
		fails := strings.Contains(string(body), "fails") && !a.isRepaired
		if err != nil || fails {
			w.WriteHeader(http.StatusInternalServerError)
			return
		}
		a.got.WriteString(r.Header.Get("X-Type") + " " + string(body) + "\n")
	}))
	t.Cleanup(a.Close)
	return a
}

func (a *application) repair() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.isRepaired = true
}

func (a *application) await(d *advised, text string) {
	d.t.Helper()
	d.Await("the delivery of "+text, func() bool {
		a.mu.Lock()
		defer a.mu.Unlock()
		return strings.Contains(a.got.String(), text)
	})
}
