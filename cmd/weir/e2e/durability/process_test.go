package durability

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/conformance"
	"github.com/weir-agent/weir/internal/test/ledger"
	"github.com/weir-agent/weir/internal/test/seedtest"
	"github.com/weir-agent/weir/internal/test/testtier"
)

func TestMain(m *testing.M) {
	m.Run()
	if os.Getenv("FAULTS") != "" {
		fmt.Print("\n", &experiments)
	}
}

// TestKilledAtRandomMoments repeatedly kills the binary under load, and changes the layout of its log. Every
// acked record must eventually be delivered, byte for byte.
func TestKilledAtRandomMoments(t *testing.T) {
	testtier.Smoke(t)
	t.Parallel()
	killAtRandomMoments(t, testtier.Size(12, 100), "")
}

// With retention, a replay must also find every acked record, and report no gap.
func TestKilledWithRetention(t *testing.T) {
	t.Parallel()
	flags, sent := killAtRandomMoments(t, testtier.Size(4, 12), "retention = '24h'\n")
	replay := exec.Command(weirtest.Binary(t), append([]string{"replay", "--since", "1d", "--stdout"}, flags...)...)
	replay.Stderr = t.Output()
	text, err := replay.Output()
	replayed := new(ledger.Arrived)
	if err := errors.Join(err, replayed.ReadLines(text)); err != nil {
		t.Fatal(err)
	}
	weirtest.Verify(t, sent, replayed, 1, flags...)
}

// killAtRandomMoments adds settings to the section [wab]. It returns the flags with which commands find the log.
func killAtRandomMoments(t *testing.T, kills int, settings string) (flags []string, sent *ledger.Sent) {
	rng := seedtest.Rand(t)
	dir := filepath.Join(t.TempDir(), "data")
	config := filepath.Join(t.TempDir(), "weir.toml")
	layouts := weirtest.NewLayouts(t, kills)
	a := &weirtest.Feeder{Mix: ledger.Mix{Largest: testtier.Size(64<<10, 4<<20), LargeOneIn: 50}}
	for i := range kills {
		weirtest.WriteFile(t, config, "sink.type = 'file'\n"+layouts.Section(i)+settings)
		p := weirtest.Start(t, dir, "--config", config)
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		for range 2 {
			wg.Go(func() { a.Produce(ctx, filepath.Join(dir, "weir.sock")) })
		}
		cuts := seedtest.Rand(t)
		wg.Go(func() { a.ProduceInPieces(ctx, filepath.Join(dir, "weir.sock"), cuts) })
		if i%4 == 0 { // enough producers for the poller to take over
			for range 12 {
				wg.Go(func() { a.ProduceOneByOne(ctx, filepath.Join(dir, "weir.sock")) })
			}
		}
		if i%2 == 0 { // in the other iterations the kill may precede the first ack
			a.Await(t, 20+rng.IntN(80))
		}
		if i%4 == 0 {
			a.Await(t, 300)
		}
		moment := time.NewTimer(time.Duration(rng.IntN(40_000)) * time.Microsecond)
		<-moment.C
		p.Kill()
		cancel()
		wg.Wait()
	}
	p := weirtest.Start(t, dir, "--config", config)
	weirtest.AwaitEmpty(t, dir)
	if code := p.Stop(); code != 0 {
		t.Errorf("exit status %d\n%s", code, p.Log)
	}
	flags = []string{"--data-dir", dir, "--config", config}
	weirtest.Verify(t, &a.Sent, weirtest.Delivered(t, dir), 10*kills, flags...)
	return flags, &a.Sent
}

func TestDeliveredWhileRunning(t *testing.T) {
	testtier.Smoke(t)
	dir := filepath.Join(t.TempDir(), "data")
	p := weirtest.Start(t, dir)
	cmd := exec.Command(weirtest.Binary(t), "push", "--socket", filepath.Join(dir, "weir.sock"))
	cmd.Stdin = strings.NewReader("hello\nworld\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("push: %v\n%s", err, out)
	}
	weirtest.AwaitEmpty(t, dir)
	seen := weirtest.Delivered(t, dir).Counts()
	if seen["hello"] != 1 || seen["world"] != 1 || len(seen) != 2 {
		t.Errorf("delivered %v, want hello and world", seen)
	}
	info, err := os.Stat(filepath.Join(dir, "weir.sock"))
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("socket: %v, %v", info.Mode(), err)
	}
	for _, part := range []string{"socket=" + dir, "dir=" + dir, "weir push --socket"} {
		if !strings.Contains(p.Log.String(), part) {
			t.Errorf("the log at the start does not say %q:\n%s", part, p.Log)
		}
	}
	if code := p.Stop(); code != 0 {
		t.Errorf("exit status %d\n%s", code, p.Log)
	}
}

// On SIGTERM, weir exits with status 0 even though the endpoint never responds.
func TestStopsWhileTheSinkHangs(t *testing.T) {
	release := make(chan struct{})
	asked := make(chan struct{}, 1000)
	endpoint := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		asked <- struct{}{}
		<-release
	}))
	defer endpoint.Close()
	defer close(release)
	dir := filepath.Join(t.TempDir(), "data")
	p := weirtest.Start(t, dir, "--sink", "http", "--sink-url", endpoint.URL)
	c := weir.New(weir.Options{Path: filepath.Join(dir, "weir.sock")})
	defer c.Close()
	for range 20 {
		if err := c.Push(t.Context(), weir.Durable, []byte("x")); err != nil {
			t.Fatal(err)
		}
	}
	<-asked
	if code := p.Stop(); code != 0 {
		t.Errorf("exit status %d\n%s", code, p.Log)
	}
	if _, err := os.Lstat(filepath.Join(dir, "weir.sock")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the socket is still there: %v", err)
	}
}

// A failed start prints one clear line, exits with the right status and changes nothing.
func TestRefusesToStart(t *testing.T) {
	base := t.TempDir()
	running := filepath.Join(base, "running")
	weirtest.Start(t, running)
	regular := filepath.Join(base, "regular")
	if err := os.WriteFile(regular, []byte("precious"), 0o600); err != nil {
		t.Fatal(err)
	}
	badFile := filepath.Join(base, "bad.toml")
	if err := os.WriteFile(badFile, []byte("[drain]\nlingr = \"1s\"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	fresh := filepath.Join(base, "fresh")
	for _, tc := range []struct {
		name string
		args []string
		code int
		says string
	}{
		{"second daemon on the data", []string{
			"--data-dir", running, "--socket",
			filepath.Join(base, "other.sock"),
		}, 1, "already listening"},
		{
			"live socket",
			[]string{"--data-dir", fresh, "--socket", filepath.Join(running, "weir.sock")},
			1,
			"already listening",
		},
		{"regular file at the socket", []string{"--data-dir", fresh, "--socket", regular}, 1, "not a socket"},
		{"missing parent", []string{"--data-dir", filepath.Join(base, "no", "such")}, 1, "no such file"},
		{"data directory is a file", []string{"--data-dir", regular}, 1, "regular"},
		{"unknown flag", []string{"--bogus"}, 2, "--bogus"},
		{"an argument", []string{"extra"}, 2, "extra"},
		{"unknown sink", []string{"--data-dir", fresh, "--sink", "nowhere"}, 2, "sink.type"},
		{"bad configuration", []string{"--config", badFile}, 2, badFile + ":2: drain.lingr"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			cmd := exec.Command(weirtest.Binary(t), append([]string{"run", "--admin", ""}, tc.args...)...)
			cmd.Dir = base
			out, err := cmd.CombinedOutput()
			if exit := (*exec.ExitError)(nil); !errors.As(err, &exit) || exit.ExitCode() != tc.code {
				t.Errorf("%v, want exit status %d\n%s", err, tc.code, out)
			}
			if !strings.Contains(string(out), tc.says) || strings.Count(string(out), "\n") != 1 {
				t.Errorf("says %q, want one line with %q", out, tc.says)
			}
			if _, err := os.Lstat(fresh); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("the data directory was made: %v", err)
			}
		})
	}
	if text, err := os.ReadFile(regular); string(text) != "precious" {
		t.Errorf("the regular file holds %q, %v", text, err)
	}
}

// The daemon passes every conformance vector.
func TestDaemonConformance(t *testing.T) {
	testtier.Smoke(t)
	dir := filepath.Join(t.TempDir(), "data")
	weirtest.Start(t, dir, "--sink", "discard")
	report, err := conformance.RunDaemon(t.Context(), filepath.Join(dir, "weir.sock"))
	if err != nil {
		t.Fatal(err)
	}
	if report.Passed < 50 || len(report.Failures) > 0 {
		t.Errorf("%d passed, failures: %v", report.Passed, report.Failures)
	}
}

// The frame in docs/spec/wire.md is what weir sends, byte for byte.
func TestDocumentedFrame(t *testing.T) {
	cmd := exec.Command(weirtest.Binary(t), "push", "--hex")
	cmd.Stdin = strings.NewReader("hello")
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile("../../../../docs/spec/wire.md")
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(page), string(out)) {
		t.Errorf("docs/spec/wire.md does not hold\n%s", out)
	}
	const worked = "57 45 49 52 01 01 01 00  05 00 00 00 66 ad 7d 3c  68 65 6c 6c 6f 86 a6 10  36"
	var digits []string
	for line := range strings.Lines(string(out)) {
		digits = append(digits, strings.Fields(line[10:58])...)
	}
	if got := strings.Join(digits, " "); got != strings.Join(strings.Fields(worked), " ") {
		t.Errorf("the frame is %s, want %s", got, worked)
	}
}
